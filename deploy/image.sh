#!/usr/bin/env bash
# Builds the container image from this source, without Docker, and prints its digest.
# The same source gives the same digest. It also builds bin/onced for this machine.
# Usage: deploy/image.sh REGISTRY/NAME:TAG   pushes it, with the credentials of docker login
#        deploy/image.sh FILE.tar            writes an OCI archive of onced:dev
# ARCHS lists the architectures (default: amd64 arm64).
set -euo pipefail
case $#:${1:-} in
1:/*.tar) to=(-archive "$1") ;;
1:*.tar) to=(-archive "$PWD/$1") ;;
1:*/*:*) to=(-push "$1") ;;
*)
	echo "usage: deploy/image.sh REGISTRY/NAME:TAG | FILE.tar" >&2
	exit 2
	;;
esac
cd -P "$(dirname "${BASH_SOURCE[0]}")/.."

# Set explicitly, because the digest depends on it, and containers have GOTOOLCHAIN=local.
GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN CGO_ENABLED=0
build() { go build -trimpath -ldflags "-s -w" -o "$1" ./cmd/onced; }

build bin/onced
binaries=()
for arch in ${ARCHS:-amd64 arm64}; do
	GOOS=linux GOARCH=$arch build "bin/image/$arch/onced"
	cp LICENSE "bin/image/$arch/"
	binaries+=("$PWD/bin/image/$arch/onced")
done
go run -C deploy ./image "${to[@]}" "${binaries[@]}"
