#!/usr/bin/env bash
# Follows the README in a copy of this commit without Git: the development cluster,
# the calls with curl, and the test command. It sets no variable, so it needs the README's ports.
# Usage: scripts/fresh-clone.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work=$(mktemp -d)
trap 'for job in $(jobs -p); do kill -- "-$job" 2>/dev/null || true; done; rm -rf "$work"' EXIT
git archive --prefix onced/ HEAD | tar -x -C "$work"
cd "$work/onced"

# block NUMBER: prints that block of shell commands of the README.
block() { awk -v wanted="$1" '/^```/ { inside = ($0 == "```sh" && ++seen == wanted); next } inside' README.md; }

# in_background COMMAND...: starts it in a process group of its own, so that its children end with it.
in_background() {
	set -m
	"$@" </dev/null &
	set +m
}

in_background bash -c "$(block 1)" >"$work/cluster.log" 2>&1
cluster=$!
deadline=$((SECONDS + 1200)) # it may have to compile everything
until grep -qs ONCED_ENDPOINTS "$work/cluster.log"; do
	if ! kill -0 "$cluster" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
		cat "$work/cluster.log"
		echo "fresh-clone: the development cluster did not start" >&2
		exit 1
	fi
	sleep 0.5
done

in_background bash -ec "$(block 3)" >"$work/example"
wait $!
cat "$work/example"
if ! grep -q '"outcome":"replayed"' "$work/example"; then
	echo "fresh-clone: the retry got no replay" >&2
	exit 1
fi

# The tests run beside the cluster, also for somebody who has pasted the variable that it prints.
in_background bash -exc "$(grep -m 1 'export ONCED_ENDPOINTS' "$work/cluster.log"); $(block 2)"
wait $!
