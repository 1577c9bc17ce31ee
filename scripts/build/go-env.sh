# shellcheck shell=sh
# Sets the toolchain and the flags of Go for the gate, the Makefile and the release. So what is
# tested is what people get, and each of them finds in Go's cache what the others have compiled.
# Usage, in the root of the repository: . scripts/build/go-env.sh

# Containers come with GOTOOLCHAIN=local, which ignores the toolchain of go.mod without a word.
GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN CGO_ENABLED=0

# Debug data takes time, and the release strips it. -toolexec gives GOGC to the compiler, the
# linker and vet, but not to a test or a node. make lint has all that go test would vet again.
onced_go_flags="-trimpath -gcflags=all=-dwarf=false -ldflags=-w '-toolexec=env GOGC=400' -vet=off"
GOFLAGS="$onced_go_flags $(go env GOFLAGS)"
export GOFLAGS
