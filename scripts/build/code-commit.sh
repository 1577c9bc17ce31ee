#!/usr/bin/env bash
# Prints the last commit that changed more than pages and pictures. Measurements name it, so that
# the figures of one state of the code stay together when the first of them are committed.
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit

commit=$(git log -1 --format=%h --abbrev=12 -- . ':!*.md' ':!*.svg' 2>/dev/null)
if [ -n "$(git status --porcelain -- '*.go' go.mod clients ':!*.md' 2>/dev/null)" ]; then commit="$commit and changes"; fi
echo "${commit:-unknown}"
