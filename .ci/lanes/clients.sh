# shellcheck shell=bash disable=SC2154 # .ci/run sets soak and work
# The lane clients of .ci/run: the clients and guards of all languages, and the programs of
# the newest release.

downloads() {
	scripts/install/require-runtimes.sh python node java
	scripts/install/packages.sh install curl=curl
	DEBIAN="redis-server ruby nginx haproxy caddy" scripts/install/frameworks.sh current true
	DEBIAN=pgbouncer scripts/install/frameworks.sh orms true
	scripts/install/tools.sh python
	scripts/install/tools.sh node
	scripts/check/java.sh with scripts/install/kafka.sh --jars
}

first "downloads" downloads
aside "lint" scripts/check/lint.sh
await "downloads"
step "clients" env KEYS="$(length 2000 10000)" scripts/check/clients.sh
step "shop" scripts/install/frameworks.sh current scripts/check/java.sh with python -m unittest discover -s examples/fastapi/tests
step "java" env ONCED_LONG="$(length 0 1)" scripts/check/java.sh
step "transactions" env ONCED_LONG="$(length 0 1)" scripts/check/transactions.sh
step "spring kafka" env ONCED_LONG="$(length 0 1)" scripts/check/spring-kafka.sh 4
step "conformance" scripts/check/conformance.sh
step "compatibility" scripts/check/compat.sh
step "installs" scripts/check/installs.sh
if $soak; then
	step "spring kafka on boot 3.5" env ONCED_LONG=1 scripts/check/spring-kafka.sh 3.5
	step "kafka example" scripts/check/spring-kafka.sh example
	step "generators" scripts/check/generators.sh
	step "all pairs of guards" env ONCED_LONG=1 scripts/check/conformance.sh
	step "oldest frameworks" env SET=oldest sh -c 'scripts/check/clients.sh && scripts/check/conformance.sh guards'
fi
