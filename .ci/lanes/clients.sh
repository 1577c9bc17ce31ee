# The lane clients of .ci/run: the clients and guards of all languages, and the programs of
# earlier releases.

step "runtimes" scripts/packages.sh install curl=curl python3=python3-venv node=nodejs npm=npm
step "lint" scripts/lint.sh
step "clients" env KEYS="$(length 2000 10000)" scripts/clients.sh
in_turn 2 "transactions" env ONCED_LONG="$(length 0 1)" scripts/transactions.sh
step "java" env ONCED_LONG="$(length 0 1)" scripts/java.sh
in_turn 3 "spring kafka" env ONCED_LONG="$(length 0 1)" scripts/spring-kafka.sh 3.5 4
in_turn 0 "conformance" scripts/conformance.sh
in_turn 2 "generators" scripts/generators.sh
step "compatibility" env SOME="$(length 1 0)" scripts/compat.sh
in_turn 3 "installs" scripts/installs.sh
if $soak; then
	step "kafka example" scripts/spring-kafka.sh example
	step "all pairs of guards" env ONCED_LONG=1 scripts/conformance.sh
	step "oldest frameworks" env SET=oldest sh -c 'scripts/clients.sh && scripts/conformance.sh guards'
fi
