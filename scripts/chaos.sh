#!/usr/bin/env bash
# Fault-injection tests: real nodes run under faults, and every answer is checked. Nodes
# and clients use TLS, except in one run of ci. Each run ends with a line with its
# verdict. The script prints a summary, and exits with 0 only if all runs have passed.
# docs/chaos.md explains the output, and the timelines in bin/chaos.
#
#   scripts/chaos.sh quick       60 s of kills, stops and lost connections, under every kind of
#                                call and sweeps. It always kills the leader and a follower; no root
#   scripts/chaos.sh kills       30 s in which one node at a time is killed; no root
#   scripts/chaos.sh oversleep   60 s in which nodes lead after they were paused; no root
#   scripts/chaos.sh operate     60 s in which nodes are added, removed and replaced,
#                                get old data and new certificates; no root
#   scripts/chaos.sh commands    90 s of leader move, drain, node remove and backup save,
#                                aimed at dead, paused and slow nodes; no root
#   scripts/chaos.sh ci          about ten minutes: all of these; as root also network
#                                namespaces, disks, 25 power cuts, damage, limits and
#                                clocks; and starts on 1,000 damaged copies of the data
#   scripts/chaos.sh brief       the same, except commands, in a third of the time
#   scripts/chaos.sh matrix      about ten minutes: one node stays sick, in every way, and
#                                writes must go on; as root; PARALLEL (6) cells at once
#   scripts/chaos.sh matrix-ci   a minute: three of those cells: the leader's reads, syncs and port
#   scripts/chaos.sh overlap     55 minutes: 340 faults and the matrix, while log entries overlap
#                                as between distant nodes; as root
#   scripts/chaos.sh far         two minutes with one node 300 ms away, under a steady load: its links
#                                are reset, and 30 s later the near follower is killed; no root
#   scripts/chaos.sh surge       90 s of kills, pauses and rolling restarts, under 400 orders
#                                a second from 100 clients and 4 gateways, and 100 from plain
#                                HTTP callers; as root
#   scripts/chaos.sh surge-ci    the same with each fault once
#   scripts/chaos.sh matrix-surge  30 minutes: the leader's cells under 200 such orders a
#                                second; as root; PARALLEL (1) at once, with two cores for each
#   scripts/chaos.sh archive     three minutes of archiving to S3 under faults, with an upgrade;
#                                then all disks are lost, and the cluster is restored; no root
#                                These three pass further arguments on to onced-chaos, as --for 10m.
#   scripts/chaos.sh archive-ci  the same in a minute, with each fault once
#   scripts/chaos.sh path        six minutes of faults in every tier, from the callers to
#                                a ledger in PostgreSQL; Linux; --help lists its flags;
#                                GUARDS=gateway,python,typescript,orm,java chooses tiers
#   scripts/chaos.sh path-compare  40 minutes: the same with onced, Valkey and etcd, five seeds each,
#                                in one table; PATH must have valkey-server
#   scripts/chaos.sh path-ci     the tests of path, a broken guard, and a shorter run
#   scripts/chaos.sh path-brief  the tests of path, an upgrade, and a kill in every tier
#   scripts/chaos.sh long        two hours and at least 1,000 faults; as root. PART chooses some of
#                                its parts: orders, links, far, archive, path, machine, surge, matrix;
#                                the first five need no root
#   scripts/chaos.sh soak        ci, archive, matrix and path repeatedly, for SOAK_MINUTES (60)
#
# The run "links" has a constant delay between nodes: 5 ms in brief, ci and soak, and 20 ms in long.
#
# SEED=N sets the first seed; the default is random. DAMAGES is the number of damaged
# copies in ci. WRITE=1 makes successful runs write their rows into
# cmd/onced-chaos/README.md or test/system/path/README.md, and the parts of long also into
# docs/chaos.md. A failed run keeps its directory, and prints the command that
# repeats it.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."

mode=${1:-quick}
seed=${SEED:-$RANDOM}
case $mode in path | path-compare | path-ci | path-brief) SEED=$seed exec test/system/path/run.sh "$@" ;; esac
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=false
[ "$(id -u)" -eq 0 ] && root=true

# Only a special build can change its wall clock.
build=(-tags chaos)
if [ "${WRITE:-}" = 1 ]; then build+=(-buildvcs=true); fi # a row names the commit of its program
go build "${build[@]}" -o "$work/" ./cmd/onced ./cmd/onced-chaos

page=cmd/onced-chaos/README.md
runs=0 failed=0 operations=0 faults=0 powercuts=0 damages=0
proof() { # runs a command whose last line is a verdict
	local code=0
	"$@" | tee "$work/out" || code=$?
	line=$(tail -n 1 "$work/out")
	runs=$((runs + 1))
	seed=$((seed + 1))
	if [ "$code" -eq 130 ]; then exit 130; fi
	if [ "$code" -ne 0 ] || [ "${line%% *}" != PASS ]; then failed=$((failed + 1)); fi
}

figure() { # NAME: a figure in the last verdict
	sed -n "s/.* $1=\([0-9]*\).*/\1/p" <<<"$line " | grep . || echo 0
}

run() { # ROW LENGTH FAULTS WORKLOAD AT_LEAST [FLAG]: runs until there were AT_LEAST faults, however long that takes
	local into=() row=$1 table=runs delay=
	if [[ $* =~ --link-delay[\ =]([^ ]+) ]]; then delay=", links delayed by ${BASH_REMATCH[1]}"; fi
	if [[ ,$3, == *,archive,* ]]; then table=archive; fi
	if [ "${WRITE:-}" = 1 ]; then into=(--update-doc "$page#$table/$row"); fi
	echo "=== $row: $2 of $3 under $4$delay, seed $seed"
	proof "$work/onced-chaos" run --for "$2" --at-least "$5" --faults "$3" --workload "$4" --seed "$seed" \
		--timeline "bin/chaos/$row.svg" "${@:6}" ${into[@]+"${into[@]}"}
	operations=$((operations + $(figure operations)))
	faults=$((faults + $(figure faults)))
	if [ "$1" = power ]; then powercuts=$((powercuts + $(figure faults))); fi
}

damage() { # TIMES
	echo "=== damage: a node on $1 damaged copies of its data, seed $seed"
	proof "$work/onced-chaos" damage --times "$1" --seed "$seed"
	damages=$((damages + $(figure damages)))
}

archive() { # ROW LENGTH FAULTS AT_LEAST [FLAG]
	local weed release
	weed=$(scripts/install/seaweedfs.sh)
	release=$(scripts/install/released.sh newest)
	# The row names the release, so its path is relative.
	run "$1" "$2" "archive,encrypt,$3" mixed "$4" --rest 400ms --weed "$weed" --upgrade-from "${release#"$PWD"/}/onced" "${@:5}"
}
archive_faults=kill,kill-all,pause,restart,join,joinkill,removeleader,wipe

surge() { # ROW LENGTH AT_LEAST [FLAG]
	run "$1" "$2" kill,pause,rolling order-once "$3" --clients 2 --rest 1s --surge 400 --surge-plain 100 --cores 0.4 "${@:4}"
}

whole_path() { # LENGTH [FLAG]
	proof env SEED="$seed" test/system/path/run.sh path --for "$@"
	operations=$((operations + $(figure operations)))
	faults=$((faults + $(figure faults)))
}

need_root_tools() {
	scripts/install/packages.sh install ip=iproute2 nft=nftables nsenter=util-linux mkfs.ext4=e2fsprogs xfs_io=xfsprogs strace=strace
}

as_root() { # LENGTH of each run, and the smallest numbers of FAULTS and POWER CUTS
	need_root_tools
	run net "$1" net mixed "$2"
	run disk "$1" disk mixed "$2"
	run machine "$1" damage,limit,clock mixed "$2"
	run power "$1" power mixed "$3"
}

matrix() { # FLAG...
	need_root_tools
	scripts/install/packages.sh install unshare=util-linux
	echo "=== matrix: one node stays sick, seed $seed"
	proof "$work/onced-chaos" matrix --seed "$seed" --parallel "${PARALLEL:-6}" "$@"
	faults=$((faults + $(figure faults)))
}

whole_matrix() {
	if [ "${WRITE:-}" = 1 ]; then matrix --update-doc "$page#matrix"; else matrix; fi
}

# The lengths add up to about two hours. The least numbers of faults add up to 1,000 with the cells
# of the matrix and the faults of the path.
long_parts='archive orders links far machine surge matrix path'
long_part() {
	local check=(--check-within 20m)
	case $1 in
	archive) archive long-archive 20m "$archive_faults" 150 "${check[@]}" ;;
	orders) run orders 30m basic,encrypt,keyless order-once 430 --clients 12 --rest 400ms "${check[@]}" ;;
	links) run long-links 15m basic,operate,commands mixed 100 --rest 400ms --link-delay 20ms "${check[@]}" ;;
	far) run long-far 5m far order-once 6 --clients 4 "${check[@]}" ;;
	machine)
		need_root_tools
		run long-machine 20m net,disk,damage,limit,clock mixed 140 --rest 400ms "${check[@]}"
		;;
	surge) surge long-surge 10m 70 ;;
	matrix) whole_matrix ;;
	path) whole_path 15m --rounds 2 ;;
	esac
}

summarize() { # PART, which has just run
	local processor machine
	[ "${WRITE:-}" = 1 ] && [ "${line%% *}" = PASS ] || return 0
	processor=$(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)
	machine="${processor:-$(uname -m)}, $(nproc) cores, $(uname -sr)"
	"$work/onced-chaos" summary docs/chaos.md "$(scripts/build/code-commit.sh)" "$machine" "$1" "$line"
}

set -o pipefail
began=$SECONDS
case $mode in
quick) run quick 60s basic mixed 0 --kill-both-roles ;;
kills) run kills 30s kill order-once 0 --kill-both-roles ;;
oversleep) run oversleep 60s oversleep mixed 0 ;;
operate) run operate 60s operate mixed 0 ;;
commands) run commands 90s commands mixed 0 ;;
far) run far 1s far order-once 2 --clients 4 ;;
ci)
	damage "${DAMAGES:-1000}"
	run failover 40s kill,pause,isolate order-once 13
	run oversleep 40s oversleep mixed 5 --plaintext
	run links 60s basic mixed 16 --link-delay 5ms
	run operate 45s operate mixed 10
	run commands 60s commands mixed 6
	if $root; then as_root 60s 14 25; else echo "=== network namespaces, disks, limits and clocks: skipped, they need root"; fi
	;;
brief)
	damage "${DAMAGES:-100}"
	run links 25s basic mixed 7 --link-delay 5ms
	run oversleep 15s oversleep mixed 2 --plaintext
	run operate 20s operate mixed 5
	if $root; then as_root 20s 5 8; else echo "=== network namespaces, disks, limits and clocks: skipped, they need root"; fi
	;;
matrix)
	$root || { echo "chaos: the matrix needs root" >&2 && exit 2; }
	whole_matrix
	;;
overlap)
	$root || { echo "chaos: power cuts and the matrix need root" >&2 && exit 2; }
	need_root_tools
	run overlap-zones 1m basic,oversleep,power mixed 40 --rest 100ms --link-delay 500us # a round trip of 1 ms
	run overlap-power 1m power,disk mixed 80 --rest 100ms --link-delay 5ms
	run overlap-five 1m basic,operate,commands mixed 80 --rest 100ms --link-delay 5ms --nodes 5
	run overlap-regions 1m basic,operate,oversleep mixed 90 --rest 100ms --link-delay 20ms
	run overlap-net 1m net,clock mixed 50 --rest 100ms --force-overlap
	PARALLEL=${PARALLEL:-3} matrix --force-overlap # these cells have more callers
	;;
surge)
	$root || { echo "chaos: limiting the nodes needs root" >&2 && exit 2; }
	surge surge 60s 6 "${@:2}"
	;;
surge-ci)
	$root || { echo "chaos: limiting the nodes needs root" >&2 && exit 2; }
	surge surge-ci 1s 3
	;;
archive) archive archive 3m "$archive_faults" 16 "${@:2}" ;;
archive-ci) archive archive-ci 1s kill,join 10 --clients 16 "${@:2}" ;;
matrix-surge)
	$root || { echo "chaos: the matrix needs root" >&2 && exit 2; }
	shift
	if [ $# -eq 0 ] || [[ $1 == -* ]]; then set -- '*/*/leader' "$@"; fi
	PARALLEL=${PARALLEL:-1} matrix --surge 200 --cores 0.4 "$@"
	;;
matrix-ci)
	$root || { echo "chaos: the matrix needs root" >&2 && exit 2; }
	matrix reads/hanging/leader syncs/slow/leader peer-port/hanging/leader
	;;
long)
	for part in ${PART:-$long_parts}; do
		[[ " $long_parts " == *" $part "* ]] || { echo "chaos: no part is named $part: use ${long_parts// /, }" >&2 && exit 2; }
		if [[ $part =~ machine|surge|matrix ]] && ! $root; then
			echo "chaos: the part $part needs root: PART='archive orders links far path' runs the others" >&2
			exit 2
		fi
	done
	for part in ${PART:-$long_parts}; do
		long_part "$part"
		summarize "$part"
	done
	if [ -z "${PART:-}" ] && [ "$faults" -lt 1000 ]; then
		echo "chaos: $faults faults were injected, and at least 1,000 wanted" >&2
		failed=$((failed + 1))
	fi
	;;
soak)
	while [ $((SECONDS - began)) -lt $((${SOAK_MINUTES:-60} * 60)) ]; do
		run order-once 5m basic order-once 0
		run failover 5m kill,pause,isolate order-once 0
		run oversleep 5m oversleep mixed 0
		run links 5m basic mixed 0 --link-delay 5ms
		run operate 5m operate mixed 0
		run commands 5m commands mixed 0
		archive archive 10m "$archive_faults" 0
		if $root; then as_root 5m 0 0; fi
		if $root; then matrix; fi
		if [ "$(uname)" = Linux ]; then whole_path 10m; fi
		damage 5000
	done
	;;
*)
	sed -n '2,/^set -eu/s/^# \{0,1\}//p' "$0" >&2
	exit 2
	;;
esac

word=PASS
if [ "$failed" -gt 0 ]; then word=FAIL; fi
echo "$word chaos $mode: $runs runs, $failed failed, $operations operations, $faults faults, $powercuts power cuts, $damages damaged starts, $((SECONDS - began)) s"
[ "$failed" -eq 0 ]
