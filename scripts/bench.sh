#!/usr/bin/env bash
# Runs a benchmark on this machine. Compare only figures from the same run: other runs
# and other machines differ.
set -eu

usage() {
	cat <<'USAGE'
usage: bench.sh COMMAND [ARGUMENTS]

  targets   everything that peers measures; the part size: a join and a sweep
            of a million records, against a release; and the part steady: two
            million records that turn over. Ends with the table of all
            targets. About 35 minutes. The arguments of peers, and
            --keep DIR       keep the filled clusters there, for later runs
  peers     onced's clients and gateway beside etcd, Valkey, PostgreSQL and nginx,
            each asked in turn. About 15 minutes on a quiet machine. Writes each
            part into docs/BENCHMARKS.md if it measures all its rows, and a
            summary into README.md. On Debian:
            apt-get install postgresql nginx python3-venv nodejs npm default-jdk
            maven. Arguments:
            --etcd BINARY    etcd 3.7 or newer (default: etcd in PATH)
            --valkey BINARY  Valkey 9.1 or newer (default: valkey-server in PATH)
            --quick          one round of short measurements, nothing written
            --rounds N (5)   --for LENGTH (2s)   --warmup LENGTH (500ms)
            --only PARTS     guard,release,languages,java,replay,gateway,apart,
                             tls,floor
            --systems LIST   only these, named as in the tables
            --callers N      only the rows with so many callers
            --profiles DIR   a CPU profile of each row's Go callers, nothing written
            --onced-args S   more arguments for each node of onced
            --document FILE  where the tables go; "" for nowhere
            -o FILE          the raw figures as JSON (default: a new file in
                             TMPDIR, named at the end)
  floor     the machine's own limits: a synced write, a commit of bbolt, an echo
            over net/http. Arguments: --rounds N (3), --for LENGTH (1s)
  gateway   the latency that it adds to an upstream: three nodes with disks,
            one gateway and the bare upstream, asked in turn. Arguments:
            -rounds N (default 5), -per N requests a round (300), -clients N (1);
            -against BINARY compares the processor time of two gateways instead,
            as in -against "$(scripts/released.sh d58780a)/onced" -per 2000
  scale     onced by the records it holds, by its nodes, and by what fails. A full
            run takes about 35 minutes on a quiet machine, and 60 GB of disk.
            Arguments: --quick, --records LIST, --nodes LIST, --only PARTS,
            -o FILE; --help tells more. -large N measures one node with N
            records instead, and -keep DIR keeps its data for a day's later runs
  secure    the processor time that credentials and TLS cost a call, held against
            their limits; about five minutes. ROUNDS (7) and LENGTH (4s) are variables
  age       three nodes whose data turns over twenty times; five minutes. Fails
            unless disk and memory stay flat, and writes the plot of
            docs/BENCHMARKS.md. The disks are 1 GiB of memory each: needs Linux
            and unshare. Arguments: -turnovers N, -rate N, -document FILE or ""
  release   throughput for small records against a release, in turn; three
            minutes. Arguments: COMMIT, then -rounds N (9), -for LENGTH (3s)

All other data goes to TMPDIR (default /tmp), which must be on a disk.
USAGE
}

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
command=${1:-}
case $command in
gateway) shift ;;
# The others replace this shell with exec, so that signals reach the program that stops
# the servers.
floor | peers | targets) # the clients of the peers are in a module of their own
	shift
	(cd tools/bench/peers && go build -o ../../../bin/benchpeers .)
	[ "$command" != floor ] || exec bin/benchpeers floor "$@"
	commit=$(git rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
	if [ -n "$(git status --porcelain -- '*.go' go.mod clients 2>/dev/null)" ]; then commit="$commit and changes"; fi
	go build -o bin/ ./cmd/onced
	exec bin/benchpeers "$command" --onced bin/onced --commit "$commit" --document docs/BENCHMARKS.md --readme README.md "$@"
	;;
age)
	shift
	go build -o bin/ ./cmd/onced ./tools/bench/age
	mkdir -p bin/age/n{1,2,3}
	rm -f bin/age/*.log
	# Only this process and its children see the mounts, which end with them.
	exec unshare --map-root-user --mount sh -ec '
		for disk in bin/age/n?; do mount -t tmpfs -o size=1g none "$disk"; done
		exec bin/benchage -dir bin/age -document docs/BENCHMARKS.md "$@"' sh "$@"
	;;
release)
	released=$(scripts/released.sh "${2:?name the commit of a release}")
	shift 2
	go build -o bin/ ./cmd/onced ./tools/bench/release
	exec bin/benchrelease -released "$released/onced" "$@"
	;;
secure) exec scripts/benchsecure.sh ;;
scale)
	shift
	go build -buildvcs=auto -o bin/ ./cmd/onced ./tools/bench/scale
	exec bin/benchscale -onced bin/onced -document docs/BENCHMARKS.md "$@"
	;;
*)
	usage >&2
	exit 2
	;;
esac
[ "${1:-}" != -- ] || shift

CLUSTER_DIR=$(mktemp -d)
CLUSTER_BIN=$CLUSTER_DIR/onced
CLUSTER_PORT=${CLUSTER_PORT:-14647}
export CLUSTER_DIR CLUSTER_BIN CLUSTER_PORT
end() {
	scripts/cluster.sh stop >/dev/null 2>&1 || true
	rm -rf "$CLUSTER_DIR"
}
trap end EXIT
trap 'exit 130' INT TERM
go build -o "$CLUSTER_BIN" ./cmd/onced
go build -o "$CLUSTER_DIR/gatewaybench" ./tools/bench/gateway
scripts/cluster.sh start >/dev/null
"$CLUSTER_DIR/gatewaybench" -onced "$CLUSTER_BIN" -endpoints "$(scripts/cluster.sh endpoints | paste -sd, -)" "$@"
