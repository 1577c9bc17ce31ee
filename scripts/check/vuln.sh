#!/usr/bin/env bash
# Checks the modules and functions that onced uses against the vulnerability database of
# the Go project.
# Usage: scripts/check/vuln.sh [COPY]     COPY is a folder with a copy of https://vuln.go.dev, for machines
# that cannot reach it
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
list=https://vuln.go.dev
[ $# -eq 0 ] || list=file://$(cd "$1" && pwd)
go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db "$list" ./cmd/onced
