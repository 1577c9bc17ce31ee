#!/usr/bin/env bash
# The modes path, path-compare, path-ci and path-brief of scripts/chaos.sh: gets their programs, and
# runs them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
[ "$(uname)" = Linux ] || { echo "chaos: $1 needs Linux" >&2 && exit 2; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export DEBIAN=nginx PYTHONDONTWRITEBYTECODE=1
unset ONCED_TEST_KAFKA # each run needs empty topics
PATH=$(scripts/install/postgres.sh --programs):$PATH
commit=$(git rev-parse --short=8 HEAD)
if [ -n "$(git status --porcelain -- . ':!*.md' ':!*.svg')" ]; then commit+=" and changes"; fi
go build -C test/system/path -ldflags=-s -o "$work/chaospath" .

takes_part() { [[ -z ${GUARDS:-} || ,$GUARDS, == *,$1,* ]]; }

run() { # MODE FLAG...
	local flags=(--onced "$work/onced" --seed "$SEED" --commit "$commit") beside=(scripts/install/frameworks.sh current) found
	if [[ " $* " =~ \ --?h(elp)?\  ]]; then "$work/chaospath" "$@" && return; fi
	if [ -n "${MUTANT:-}" ]; then # without the release, which would stand in for it at first
		scripts/check/mutants.sh --build "$work/onced" "$MUTANT" || return 2
	else
		go build -ldflags=-s -o "$work/onced" ./cmd/onced
		if [ "$1" = path ]; then found=$(scripts/install/released.sh newest) && flags+=(--release "$found") || return 2; fi
		if [ "${WRITE:-}" = 1 ]; then flags+=(--document test/system/path/README.md); fi
	fi
	if takes_part orm; then
		found=$(scripts/install/frameworks.sh orms sh -c 'command -v python3') && flags+=(--orm-python "$found") || return 2
		found=$(scripts/install/frameworks.sh orms printenv NODE_PATH) && flags+=(--orm-modules "$found") || return 2
	fi
	if takes_part java; then
		found=$(scripts/check/java.sh with test/system/path/consumer/build.sh "$work/consumer") && flags+=(--consumer "$found") || return 2
		beside+=(scripts/install/kafka.sh)
	fi
	"${beside[@]}" "$work/chaospath" "$1" "${flags[@]}" "${@:2}"
}

case $1 in
path) run "$@" ;;
path-compare)
	etcd=$(scripts/install/etcd.sh)
	GUARDS=gateway PATH=$PATH:${etcd%/*} run "$@"
	;;
path-brief)
	go test -C test/system/path .
	run path --for 0s --outage 0s --faults kill,hangup
	;;
path-ci)
	go test -C test/system/path .
	chmod 711 "$work" # the failed run leaves its folder here
	TMPDIR=$work MUTANT=cutisunsent GUARDS=gateway run path --for 0s --outage 0s --rate 40 --rounds 5 --faults reset:service >"$work/mutant" || true
	if ! grep -q '^FAIL .* double=[1-9]' "$work/mutant"; then
		cat "$work/mutant"
		echo "FAIL path-ci: the ledger shows no double run of a broken guard"
		exit 1
	fi
	echo "the broken guard was caught: $(sed -n 's/^FAIL path: //p' "$work/mutant")"
	# The outage is just longer than the 30 s after which clients keep an outcome in the background.
	run path --for 0s --outage 33s --rate 45 --faults kill,hangup,replace,pause:gateway,pause:java,cut:service,isolate:leader,reset:leader,deploy:service
	;;
esac
