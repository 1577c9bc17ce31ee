#!/usr/bin/env bash
# Follows the README in a copy of this commit without Git: the development cluster,
# the shop and its gateway, the Python program, the calls with curl, and the test command.
# It sets no variable, so it needs the README's ports.
# Usage: scripts/check/fresh-clone.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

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

# start_server BLOCK NAME READY...: runs that block until the script ends, and waits until READY succeeds.
start_server() {
	local server deadline=$((SECONDS + 1200)) # it may have to compile everything
	in_background bash -c "$(block "$1")" >"$work/$2.log" 2>&1
	server=$!
	until "${@:3}" >/dev/null; do
		if ! kill -0 "$server" 2>/dev/null || [ "$SECONDS" -gt "$deadline" ]; then
			cat "$work/$2.log"
			echo "fresh-clone: the $2 did not start" >&2
			exit 1
		fi
		sleep 0.5
	done
}

start_server 1 cluster grep -s ONCED_ENDPOINTS "$work/cluster.log"
start_server 3 shop grep -s 'listening on' "$work/shop.log"
start_server 4 gateway curl -sf http://127.0.0.1:4781/readyz

python3 -m venv "$work/venv"
"$work/venv/bin/pip" install --quiet ./clients/python
scripts/check/example.sh README.md python >"$work/charge.py"

in_background bash -ec "$(block 5); '$work/venv/bin/python' '$work/charge.py'; $(block 6 && block 7)" >"$work/example"
wait $!
if ! diff <(awk '/^```/ { inside = ($0 == "```text"); next } inside' README.md) "$work/example"; then
	echo "fresh-clone: the examples do not print what the README shows" >&2
	exit 1
fi

# The tests run beside the cluster, also for somebody who has pasted the variable that it prints.
in_background bash -exc "$(grep -m 1 'export ONCED_ENDPOINTS' "$work/cluster.log"); $(block 2)"
wait $!
