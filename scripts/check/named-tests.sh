#!/usr/bin/env bash
# Runs the Go tests with these names, and fails unless each of them has passed. By itself,
# `go test -run` succeeds if a test was renamed or skipped.
# Usage: scripts/check/named-tests.sh 'NAME [NAME...]' ARGUMENTS OF GO TEST...
set -euo pipefail

read -r -d '' -a names <<<"${1:-}" || true
if [ ${#names[@]} -eq 0 ] || [ $# -lt 2 ]; then
	echo "usage: scripts/check/named-tests.sh 'NAME [NAME...]' ARGUMENTS OF GO TEST..." >&2
	exit 2
fi
output=$(mktemp)
trap 'rm -f "$output"' EXIT

pattern=$(IFS='|' && echo "^(${names[*]})\$")
go test "${@:2}" -v -run "$pattern" 2>&1 | tee "$output" | sed -E '/^=== (RUN|PAUSE|CONT) /d'
for name in "${names[@]}"; do
	if ! grep -q "^--- PASS: $name " "$output"; then
		echo "named-tests: $name did not run: it was renamed, skipped, or needs a build tag" >&2
		exit 1
	fi
done
