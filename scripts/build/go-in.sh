#!/usr/bin/env bash
# Runs go in a source tree, with the toolchain that its go.mod names. Under a later Go, a release
# is not the program that its users have: digests and state hashes depend on the standard library.
# Usage: scripts/build/go-in.sh TREE ARGUMENTS OF GO...
set -euo pipefail
cd "${1:?usage: scripts/build/go-in.sh TREE ARGUMENTS OF GO...}"

GOTOOLCHAIN=$(sed -n 's/^go /go/p; s/^toolchain //p' go.mod | tail -n 1)
export GOTOOLCHAIN
exec go "${@:2}"
