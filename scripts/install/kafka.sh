#!/usr/bin/env bash
# Runs a command beside a throw-away Kafka broker on loopback, whose address is in
# ONCED_TEST_KAFKA. It needs a JDK and Maven, which fetches the broker once.
# The broker listens on KAFKA_PORT and the port after it, or else on a free pair.
# Usage: scripts/install/kafka.sh COMMAND...     --jars only prints the folder of the broker's jars
set -eu
[ $# -gt 0 ] || { echo "usage: scripts/install/kafka.sh COMMAND..." >&2 && exit 2; }
[ -z "${ONCED_TEST_KAFKA:-}" ] || [ "$1" = --jars ] || exec "$@"

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
"$root/scripts/install/require-runtimes.sh" java
jars=${ONCED_TOOLS:-$root/bin/tools}/kafka
if ! cmp -s "$root/test/kafka/pom.xml" "$jars/installed"; then
	rm -rf "$jars"
	mkdir -p "$jars"
	cp "$root/test/kafka/pom.xml" "$jars"
	mvn -B -q -f "$jars/pom.xml" dependency:copy-dependencies -DoutputDirectory="$jars" >&2
	mv "$jars/pom.xml" "$jars/installed"
fi
if [ "$1" = --jars ]; then echo "$jars" && exit; fi

dir=$(mktemp -d)
trap '{ kill -KILL $(jobs -p) && wait; } 2>/dev/null || true; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP

jvm=(java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -cp "$jars/*"
	-Dorg.slf4j.simpleLogger.defaultLogLevel=warn -Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info)

start() { # PORT
	rm -rf "$dir/data"
	cat >"$dir/properties" <<-END
		process.roles=broker,controller
		node.id=1
		listeners=PLAINTEXT://127.0.0.1:$1,CONTROLLER://127.0.0.1:$(($1 + 1))
		controller.listener.names=CONTROLLER
		controller.quorum.voters=1@127.0.0.1:$(($1 + 1))
		log.dirs=$dir/data
		offsets.topic.num.partitions=1
		offsets.topic.replication.factor=1
		transaction.state.log.num.partitions=1
		transaction.state.log.replication.factor=1
		transaction.state.log.min.isr=1
		group.initial.rebalance.delay.ms=0
		group.min.session.timeout.ms=1000
		broker.session.timeout.ms=600000
		log.cleaner.dedupe.buffer.size=2097152
		num.network.threads=2
		num.io.threads=2
	END
	"${jvm[@]}" kafka.tools.StorageTool format -t b25jZWQtdGVzdC1rYWZrYQ -c "$dir/properties" >"$dir/log" 2>&1 || return 1
	"${jvm[@]}" kafka.Kafka "$dir/properties" >"$dir/log" 2>&1 &
	broker=$!
	local deadline=$((SECONDS + 180))
	until grep -q 'Kafka Server started' "$dir/log"; do
		kill -0 "$broker" 2>/dev/null || return 1
		[ "$SECONDS" -lt "$deadline" ] || { cat "$dir/log" && echo "kafka.sh: the broker did not start in 180 s" && exit 1; } >&2
		sleep 0.2
	done
}

for _ in 1 2 3; do # a port may be taken
	port=${KAFKA_PORT:-$((11000 + RANDOM % 500 * 2))}
	if start "$port"; then
		ONCED_TEST_KAFKA="127.0.0.1:$port" "$@"
		exit
	fi
	[ -z "${KAFKA_PORT:-}" ] || break
done
cat "$dir/log" >&2
echo "kafka.sh: the broker could not start on the ports $port and $((port + 1))" >&2
exit 1
