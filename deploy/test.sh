#!/usr/bin/env bash
# Tests the image, the chart, and the commands of docs/run/kubernetes.md on a real control
# plane. It needs Linux, root, micromamba, iproute2, nftables and util-linux, and installs
# the rest from conda-forge, once. Logs go to bin/kubernetes-logs.
# Usage: deploy/test.sh [FLAGS OF go test]
#        deploy/test.sh --chart     only the image and what the chart renders, without a control plane
# Without ONCED_LONG=1 it runs the install and one failure, and builds one architecture.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

pins="kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 jq=1"
tools=${ONCED_TOOLS:-$PWD/bin/tools}/kubernetes
if [ "$(cat "$tools/installed" 2>/dev/null)" != "$pins" ]; then
	command -v micromamba >/dev/null || {
		echo "deploy/test.sh: micromamba is needed, to install $pins" >&2
		exit 1
	}
	rm -rf "$tools"
	# shellcheck disable=SC2086
	micromamba create --quiet --yes --prefix "$tools" --override-channels --channel conda-forge $pins
	echo "$pins" >"$tools/installed"
fi

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN CGO_ENABLED=0 PATH=$tools/bin:$PATH:/usr/sbin
if [ "${1:-}" = --chart ]; then
	go test -C deploy -count 1 ./...
	exec scripts/check/named-tests.sh "$(sed -n 's/^func \(Test\w*\).*/\1/p' test/system/kubernetes/chart_test.go)" -C test/system -count 1 ./kubernetes
fi
# The tests have no network, and their steps have time limits, so what they build is compiled here first.
if [ "${ONCED_LONG:-}" = 1 ]; then
	scripts/install/released.sh newest >/dev/null
	command -v prometheus >/dev/null || PATH=$PATH:$(scripts/install/packages.sh unpack prometheus)/usr/bin
	PATH=$PATH:$(dirname "$(scripts/install/seaweedfs.sh)")
else
	ARCHS=$(go env GOARCH)
	export ARCHS
fi
for arch in "$(go env GOARCH)" ${ARCHS:-amd64 arm64}; do GOARCH=$arch go build -trimpath -o /dev/null ./cmd/onced; done
go test -C test/system -c -o /dev/null ./kubernetes
rm -rf bin/kubernetes-logs
go test -C deploy -count 1 ./...
go test -C test/system -count 1 -timeout 150m ./kubernetes/... "$@"
