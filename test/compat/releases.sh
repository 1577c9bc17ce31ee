#!/usr/bin/env bash
# Prints the commits of releases.txt whose nodes can run beside today's, oldest first.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

grep -x '[0-9a-f]\+' releases.txt
