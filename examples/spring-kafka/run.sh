#!/usr/bin/env bash
# Builds the example, and runs it with its own PostgreSQL, Kafka broker and onced cluster, all on
# loopback. Ctrl-C ends them all, and removes their data.
# ONCED_PORT and KAFKA_PORT choose ports, and ONCED_BIN an onced that is built already.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [ "${1:-}" != --inside ]; then
	command -v "${ONCED_BIN:-go}" >/dev/null || { echo "run.sh: ${ONCED_BIN:-go} is missing" >&2 && exit 1; }
	echo "building; the first time takes a few minutes"
	scripts/check/java.sh with mvn -B -q -f examples/spring-kafka/with-onced.xml -pl :payments -am package -Dmaven.test.skip
	echo "starting PostgreSQL, Kafka and onced"
	exec scripts/install/postgres.sh scripts/install/kafka.sh examples/spring-kafka/run.sh --inside
fi

dir=$(mktemp -d)
trap '{ kill -KILL $(jobs -p) && wait; } 2>/dev/null || true; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP
[ -n "${ONCED_BIN:-}" ] || go build -o "$dir/onced" ./cmd/onced
: >"$dir/ready"
"${ONCED_BIN:-$dir/onced}" dev --nodes 1 ${ONCED_PORT:+--port "$ONCED_PORT"} -o json >"$dir/ready" &
cluster=$!
until endpoint=$(grep -o 'http://127[0-9.:]*' "$dir/ready"); do
	kill -0 "$cluster" 2>/dev/null || exit 1
	sleep 0.1
done
echo "started: onced $endpoint, Kafka $ONCED_TEST_KAFKA, $ONCED_TEST_POSTGRES"

java -XX:TieredStopAtLevel=1 -jar examples/spring-kafka/target/payments.jar --onced.endpoints="$endpoint" \
	--spring.kafka.bootstrap-servers="$ONCED_TEST_KAFKA" \
	--spring.datasource.url="jdbc:postgresql://${ONCED_TEST_POSTGRES#*@}" --spring.datasource.username=onced
