# The lane go of .ci/run: the linters and the tests of the Go modules.

# The tutorial is told with curl, and strangers at a port come with openssl. An outage is settled with
# nginx and sqlite3. The others make faults, as root.
packages() {
	scripts/packages.sh install curl=curl openssl=openssl gcc=gcc nginx=nginx-light sqlite3=sqlite3
	[ "$EUID" -ne 0 ] || scripts/packages.sh install ip=iproute2 nft=nftables nsenter=util-linux mkfs.ext4=e2fsprogs xfs_io=xfsprogs strace=strace
}

# An older Go has faults in its standard library that the named one has not.
build() {
	local built
	go build ./...
	go build -o "$work/onced" ./cmd/onced
	built=$(go version "$work/onced" | sed 's/.*: //')
	echo "built with $built, go.mod names $GOTOOLCHAIN"
	[ -n "$GOTOOLCHAIN" ] && printf '%s\n' "$GOTOOLCHAIN" "$built" | sort -V -C || {
		echo "the binary was built with an older Go than the toolchain line of go.mod names" >&2
		return 1
	}
}

formatted() {
	local bad
	bad=$(go tool gofumpt -l .)
	if [ -n "$bad" ]; then
		echo "not formatted, run: go tool gofumpt -w ."
		echo "$bad"
		return 1
	fi
}

# reported LOG COMMAND...: runs a verbose go test, and prints its result.
reported() {
	local log=$1
	shift
	"$@" >"$log" 2>&1 || {
		awk -f .ci/failures.awk "$log" | tail -n 300
		return 1
	}
	grep -E '^(ok|FAIL|\?)' "$log" || true
	echo "$(grep -c -E '^\s*--- PASS' "$log") tests passed, $(grep -c -E '^\s*--- SKIP' "$log" || true) skipped"
}

# skipped LOG: prints the tests that were skipped without a reason in .ci/skips.
skipped() { grep -E '^\s*--- SKIP' "$1" | grep -v -F -f .ci/skips | awk '{ sub("/.*", "", $3); print $3 }' | sort -u; }

# Runs what the step test has skipped, except the tests in .ci/slow; the soak runs every test.
# Packages go one after the other: what runs real processes wants the cores alone.
long_tests() {
	local wanted=. left
	if ! $soak; then
		[ -f "$work/test.log" ] || { echo "the step test must run first" >&2 && return 1; }
		wanted="^($(skipped "$work/test.log" | grep -v -x -F -f .ci/slow | paste -s -d '|'))\$"
	fi
	reported "$work/long.log" env ONCED_LONG=1 SOME="$(length 1 0)" go test -p 1 -v -timeout "$(length 25m 60m)" -run "$wanted" ./...
	left=$(skipped "$work/long.log")
	if [ -n "$left" ] && [ "$EUID" -eq 0 ]; then
		echo "skipped without a reason in .ci/skips:"
		echo "$left"
		return 1
	fi
}

# Compiles on all processors first: -p 1 would limit that too. The tests of the package cluster take
# longest, so a commit gets a third of them.
race() {
	local packages=(./idem ./fsm ./cluster/internal/transport ./httpapi/... ./internal/apicall ./internal/handshake ./gateway/internal/upstream ./client ./gateway) share
	export CGO_ENABLED=1
	go test -race -run '^$' "${packages[@]}"
	go test -p 1 -short -race -timeout 20m "${packages[@]}"
	go test -race -c -o "$work/race" ./cluster
	cd cluster
	share=$("$work/race" -test.list '^(Test|Fuzz)' | awk -v turn="$turn" -v parts="$(length 3 1)" '(NR + turn) % parts == 0' | paste -s -d '|')
	[ -n "$share" ]
	"$work/race" -test.short -test.timeout 20m -test.run "^($share)\$"
}

benchmark() {
	local staticcheck
	staticcheck=$(go tool -n staticcheck)
	cd tools/bench
	go vet ./...
	"$staticcheck" ./...
	go test "-short=$(length true false)" ./...
}

grpc() {
	go vet -C test/system ./grpc/...
	go test -C test/system ./grpc/...
}

# Each platform compiles everything again, so a commit gets the one that differs in both
# system and processor.
other_platforms() {
	local platform module
	for platform in darwin/arm64 $(length '' 'darwin/amd64 linux/arm64'); do
		for module in . deploy tools/bench test/system; do
			GOOS=${platform%/*} GOARCH=${platform#*/} go vet -C "$module" ./...
		done
	done
}

step "packages" packages
step "s3 server" scripts/seaweedfs.sh
step "build" build
step "vet" go vet ./...
in_turn 0 "other platforms" other_platforms
step "gofumpt" formatted
step "staticcheck" go tool staticcheck ./...
step "test" reported "$work/test.log" go test ./... -v
step "long tests" long_tests
in_turn 1 "race" race
step "benchmark" benchmark
in_turn 0 "grpc" grpc
if $soak; then step "fuzz" scripts/fuzz.sh 20s; fi
