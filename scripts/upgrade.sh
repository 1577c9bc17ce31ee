#!/usr/bin/env bash
# Rolls three nodes under load from each release of compat/releases.txt to this version,
# back, and forward again. Then it raises the feature level (see smoke/upgrade.go).
# SOME=1 takes only the release before the newest.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

go build -o "$work/" ./cmd/onced
releases=$(grep -x '[0-9a-f]\+' test/compat/releases.txt)
if [ "${SOME:-}" = 1 ]; then releases=$(tail -n 2 <<<"$releases" | head -n 1); fi
for release in $releases; do
	folder=$(scripts/released.sh "$release")
	go run ./test/smoke -old "$folder/onced" -new "$work/onced" -writers 8
done
