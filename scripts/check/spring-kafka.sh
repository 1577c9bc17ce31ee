#!/usr/bin/env bash
# Tests the Kafka listeners of onced-spring with a real broker, cluster and PostgreSQL: on Spring
# Boot 4, and the same classes on Boot 3.5. Then it runs examples/spring-kafka.
# The run that kills consumers and the leader has 600 messages, and Boot 3.5 gets only the tests of
# annotated listeners. With ONCED_LONG=1 it has 5,000, and both versions get all tests.
# The database of the consumer that is deployed again is then away for a minute, not for moments.
# Usage: scripts/check/spring-kafka.sh [4 | 3.5 | example]...     TESTS=ProofIT picks tests
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [ "${1:-}" != --inside ]; then
	exec scripts/check/java.sh with scripts/install/postgres.sh scripts/install/kafka.sh scripts/check/spring-kafka.sh --inside "$@"
fi
shift
[ $# -gt 0 ] || set -- 4 3.5 example

dir=$(mktemp -d)
example=
trap 'for job in ${example:-$(jobs -p)}; do kill -TERM -- "-$job" 2>/dev/null || true; done; scripts/cluster.sh stop >/dev/null; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP
[ -n "${ONCED_BIN:-}" ] || go build -o "$dir/onced" ./cmd/onced
export ONCED_BIN=${ONCED_BIN:-$dir/onced}
export CLUSTER_BIN=$ONCED_BIN CLUSTER_DIR=$dir/cluster CLUSTER_PORT=${CLUSTER_PORT:-$((12000 + RANDOM % 30 * 30))}

maven() { mvn -B -q -f clients/java -pl onced-spring -am "$@"; }

tests() { # CLASSES MAVEN-ARGUMENT...
	scripts/cluster.sh start >/dev/null
	ONCED_ENDPOINTS=$(scripts/cluster.sh endpoints | paste -s -d ,) maven test "${@:2}" -Dtest="${TESTS:-$1}" \
		-Dsurefire.failIfNoSpecifiedTests=false -Djunit.jupiter.execution.parallel.enabled=true \
		-Djunit.jupiter.execution.parallel.config.strategy=fixed -Djunit.jupiter.execution.parallel.config.fixed.parallelism=12 \
		>"$dir/log" 2>&1 || { tail -n 300 "$dir/log" | cut -c 1-400 && return 1; }
	grep -E '^(Boot|faults) ' "$dir/log" || true
}

said() { # PATTERN: waits until the example has printed it
	local deadline=$((SECONDS + 600))
	until grep -q -E "$1" "$dir/example"; do
		if ! kill -0 "$example" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
			cat "$dir/example" && echo "the example did not print: $1" && return 1
		fi
		sleep 0.2
	done
}

# It runs as its README says, with a broker and a database of its own, and ends as at Ctrl-C.
example() {
	mkfifo "$dir/input"
	exec 3<>"$dir/input"
	set -m
	# A script that runs in the background ignores SIGINT, and passes that on.
	env --default-signal=INT -u ONCED_TEST_KAFKA -u ONCED_TEST_POSTGRES \
		ONCED_PORT=$((CLUSTER_PORT + 24)) KAFKA_PORT=$((CLUSTER_PORT + 26)) \
		examples/spring-kafka/run.sh <&3 >"$dir/example" 2>&1 &
	example=$!
	set +m
	said '^ledger: booked p-3, 3 EUR; the ledger has 2 rows'
	said '^operator: p-2 of the group ledger: failed'
	said '^receipts: the mail server is down'
	printf 'p-1 12.50\np-4 4\n' >&3
	said '^ledger: booked p-4, 4 EUR; the ledger has 3 rows'
	said '^receipts: sent one for p-4'
	[ "$(grep -c '^receipts: sent one for p-1' "$dir/example")" -eq 1 ] || { cat "$dir/example" && return 1; }

	local port ports
	ports=$(sed -n 's/^started: //p' "$dir/example" | grep -o -E '127\.0\.0\.1:[0-9]+' | cut -d : -f 2)
	[ "$(wc -w <<<"$ports")" -eq 3 ] || { echo "the example did not name its three servers" && return 1; }
	kill -INT -- "-$example"
	local deadline=$((SECONDS + 180))
	while kill -0 -- "-$example" 2>/dev/null; do
		[ "$SECONDS" -lt "$deadline" ] || { echo "Ctrl-C left a process of the example" && return 1; }
		sleep 0.2
	done
	example=
	for port in $ports; do
		if (: <>"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then echo "Ctrl-C left the server on port $port" && return 1; fi
	done
}

for part; do
	began=$SECONDS
	case $part in
	4) tests ErrorHandlerIT,ListenersIT,ProofIT,DeployIT ;;
	3.5)
		maven compile
		tests "ListenersIT$([ "${ONCED_LONG:-}" != 1 ] || echo ,ErrorHandlerIT,ProofIT,DeployIT)" -Pboot3
		;;
	example) example ;;
	*) echo "usage: scripts/check/spring-kafka.sh [4 | 3.5 | example]..." >&2 && exit 2 ;;
	esac
	echo "spring-kafka $part: ok, $((SECONDS - began)) s"
done
