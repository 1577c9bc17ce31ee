#!/usr/bin/env bash
# Unpacks a release from the git history, builds it with its own toolchain, and prints the folder
# that holds the binary `onced` and the tree `source`. Both are kept for the next call.
# It exits with 3 if Git does not have the commit.
# Usage: scripts/install/released.sh [--source] COMMIT|newest     --source builds nothing
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

build=yes
if [ "${1:-}" = --source ]; then build=no && shift; fi
if [ "$*" = newest ]; then set -- "$(tail -n 1 test/compat/releases.txt)"; fi
if [ $# -ne 1 ] || ! [[ $1 =~ ^[0-9a-f]{7,40}$ ]]; then
	echo "usage: scripts/install/released.sh [--source] COMMIT|newest" >&2
	exit 2
fi
commit=$1
folder=$PWD/bin/released/$commit

known() { git cat-file -e "$commit^{commit}" 2>/dev/null; }
built() { [[ -x $folder/onced && $(go version "$folder/onced") == *" $(scripts/build/go-in.sh "$folder/source" env GOVERSION)" ]]; }

# Each part appears by a rename, so several callers may run at once.
mkdir -p "$folder"
work=$(mktemp -d "$folder/.part.XXXXXX")
trap 'rm -rf "$work"' EXIT
if [ ! -d "$folder/source" ]; then
	if ! known && [ "$(git rev-parse --is-shallow-repository 2>/dev/null)" = true ]; then git fetch --quiet --unshallow; fi
	if ! known; then
		echo "released: commit $commit is not here: run this in a git clone of onced with its whole history" >&2
		exit 3
	fi
	mkdir "$work/source"
	git archive "$commit" | tar -x -C "$work/source"
	mv "$work/source" "$folder/" || [ -d "$folder/source" ]
fi
if [ $build = yes ] && ! built; then
	scripts/build/go-in.sh "$folder/source" build -buildvcs=false -o "$work/onced" \
		-ldflags "-w -X main.version=$commit -X github.com/onced/onced/internal/build.version=$commit" ./cmd/onced
	mv "$work/onced" "$folder/"
fi
echo "$folder"
