#!/usr/bin/env bash
# Follows the README's section "Start" in a copy of this commit without Git: the development cluster,
# the example, and the test command. It sets no variable, so it needs the README's ports.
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

in_background bash -ec "$(block 2)" >"$work/example"
wait $!
cat "$work/example"
if [ "$(grep -c 'card charged' "$work/example")" -ne 2 ] || [ "$(sort -u "$work/example" | wc -l)" -ne 1 ]; then
	echo "fresh-clone: the second call did not replay the first" >&2
	exit 1
fi

in_background bash -exc "$(block 2 | grep ^export); $(block 3)" # in the second terminal, beside the cluster
wait $!
