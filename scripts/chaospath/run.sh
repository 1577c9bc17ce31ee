#!/usr/bin/env bash
# The modes path, path-compare and path-ci of scripts/chaos.sh: gets their programs, and
# runs them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
[ "$(uname)" = Linux ] || { echo "chaos: $1 needs Linux" >&2 && exit 2; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export DEBIAN=nginx PYTHONDONTWRITEBYTECODE=1
PATH=$(scripts/postgres.sh --programs):$PATH
commit=$(git rev-parse --short=8 HEAD)
if [ -n "$(git status --porcelain -- . ':!*.md')" ]; then commit+=" and changes"; fi
go build -C scripts/chaospath -ldflags=-s -o "$work/chaospath" .

run() { # MODE FLAG...
	local flags=(--onced "$work/onced" --seed "$SEED" --commit "$commit")
	if [ -n "${MUTANT:-}" ]; then # without the release, which would stand in for it at first
		scripts/mutants.sh --build "$work/onced" "$MUTANT" || return 2
	else
		go build -ldflags=-s -o "$work/onced" ./cmd/onced
		if [ "$1" = path ]; then flags+=(--release "$(scripts/released.sh 946f7a5)/onced"); fi
		if [ "${WRITE:-}" = 1 ]; then flags+=(--document docs/RELIABILITY.md); fi
	fi
	scripts/frameworks.sh current "$work/chaospath" "$1" "${flags[@]}" "${@:2}"
}

case $1 in
path) run "$@" ;;
path-compare)
	etcd=$(scripts/etcd.sh)
	PATH=$PATH:${etcd%/*} DEBIAN="nginx redis-server" run "$@"
	;;
path-ci)
	staticcheck=$(go tool -n staticcheck)
	(cd scripts/chaospath && go vet . && "$staticcheck" . && go test .)
	chmod 711 "$work" # the failed run leaves its folder here
	TMPDIR=$work MUTANT=cutisunsent run path --for 0s --rate 40 --rounds 8 --faults reset:service >"$work/mutant" || true
	if ! grep -q '^FAIL .* double=[1-9]' "$work/mutant"; then
		cat "$work/mutant"
		echo "FAIL path-ci: the ledger shows no double run of a broken guard"
		exit 1
	fi
	echo "the broken guard was caught: $(sed -n 's/^FAIL path: //p' "$work/mutant")"
	run path --for 0s --rate 40 --faults kill,hangup,replace,pause:gateway,cut:service,isolate:leader,reset:leader,deploy:service
	;;
esac
