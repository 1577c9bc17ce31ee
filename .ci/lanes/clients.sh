# shellcheck shell=bash disable=SC2154 # .ci/run sets soak and work
# The lane clients of .ci/run: the clients and guards of all languages, and the programs of
# the newest release.

downloads() {
	scripts/require-runtimes.sh python node java
	scripts/packages.sh install curl=curl
	DEBIAN="redis-server ruby nginx haproxy caddy" scripts/frameworks.sh current true
	DEBIAN=pgbouncer scripts/frameworks.sh orms true
	scripts/tools.sh python
	scripts/tools.sh node
	scripts/java.sh with scripts/kafka.sh --jars
}

first "downloads" downloads
aside "lint" scripts/lint.sh
await "downloads"
step "clients" env KEYS="$(length 2000 10000)" scripts/clients.sh
step "shop" scripts/frameworks.sh current scripts/java.sh with python -m unittest discover -s examples/fastapi/tests
step "java" env ONCED_LONG="$(length 0 1)" scripts/java.sh
step "transactions" env ONCED_LONG="$(length 0 1)" scripts/transactions.sh
step "spring kafka" env ONCED_LONG="$(length 0 1)" scripts/spring-kafka.sh 4
step "conformance" scripts/conformance.sh
step "compatibility" scripts/compat.sh
step "installs" scripts/installs.sh
if $soak; then
	step "spring kafka on boot 3.5" env ONCED_LONG=1 scripts/spring-kafka.sh 3.5
	step "kafka example" scripts/spring-kafka.sh example
	step "generators" scripts/generators.sh
	step "all pairs of guards" env ONCED_LONG=1 scripts/conformance.sh
	step "oldest frameworks" env SET=oldest sh -c 'scripts/clients.sh && scripts/conformance.sh guards'
fi
