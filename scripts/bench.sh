#!/usr/bin/env bash
# Runs the benchmark of tools/bench on this machine, and writes each whole table into
# the README.md beside its code, and the main figures into docs/reference/benchmarks.md. Compare only figures from the same run.
# Usage: scripts/bench.sh PART... [FLAGS]            --help lists both
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."

commit=$(scripts/build/code-commit.sh)
go build -o bin/ ./cmd/onced
go build -C tools/bench -o "$PWD/bin/bench" .

parts=()
while [ $# -gt 0 ] && [[ $1 != -* ]]; do
	parts+=("$1")
	shift
done
bench=(bin/bench "${parts[@]}" --commit "$commit" --document docs/reference/benchmarks.md "$@")
if [[ " ${parts[*]} " == *" archive "* && " $* " != *" --baseline"* ]]; then
	released=$(scripts/install/released.sh 1c407dd)
	bench+=(--baseline "$released/onced")
fi

# With exec, signals reach the program that stops the servers.
[[ " ${parts[*]} " == *" age "* ]] || exec "${bench[@]}"

# Each node gets a disk of 1 GiB in memory. Only this process and its children see the mounts, which end with them.
mkdir -p bin/age/n{1,2,3}
rm -f bin/age/*.log
exec unshare --map-root-user --mount sh -ec '
	for disk in bin/age/n?; do mount -t tmpfs -o size=1g none "$disk"; done
	exec "$@"' sh "${bench[@]}" --disks bin/age
