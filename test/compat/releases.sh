#!/usr/bin/env bash
# Prints the commits of releases.txt whose nodes can run beside today's, oldest first.
# SOME=1 leaves out those that have today's version.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

version=none
if [ "${SOME:-}" = 1 ]; then version=$(sed -n 's/^const Release = "v\(.*\)"/\1/p' ../../internal/build/info.go); fi
sed "/^# $version\$/,\$d" releases.txt | grep -x '[0-9a-f]\+'
