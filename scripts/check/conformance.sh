#!/usr/bin/env bash
# Runs the conformance suite (conformance/README.md) for this project's guards.
#
#   scripts/check/conformance.sh                  all of the below but released
#   scripts/check/conformance.sh guards [FLAG...] the suite, with flags of conformance/run.py
#   scripts/check/conformance.sh released [FLAG...] the same for the release 946f7a5, which fails
#   scripts/check/conformance.sh controls         the release and a service without a guard must fail
#   scripts/check/conformance.sh proxies          the settings in examples/proxies; Envoy's if it is on PATH
#   scripts/check/conformance.sh upstreams        the gateway in front of gunicorn, and of Envoy
#   scripts/check/conformance.sh outage           all nodes stop for 35 s while requests run
#   scripts/check/conformance.sh deploys          a function gains an optional field, three times under load
#
# GUARDS="flask hono" chooses services, ONCED_BIN a binary, and SET=oldest the oldest
# frameworks. ONCED_LONG=1 adds all pairs, the releases up to 0.2.0 and the slow controls, and
# makes the outage last three minutes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
case ${1:-guards} in
guards | released | controls | proxies | upstreams | outage | deploys) ;;
*) echo "usage: scripts/check/conformance.sh [guards|released|controls|proxies|upstreams|outage|deploys] [FLAG...]" >&2 && exit 2 ;;
esac
[ -n "${ONCED_FRAMEWORKS:-}" ] || exec scripts/install/frameworks.sh "${SET:-current}" scripts/check/conformance.sh "$@"

release=946f7a5
all="gateway fastapi express flask go hono django express-parsed"
[ "$ONCED_FRAMEWORKS" = oldest ] || all+=" next"
read -r -a names <<<"${GUARDS:-$all}"
services=$PWD/conformance/services
export PYTHONDONTWRITEBYTECODE=1
unset ONCED_TOKEN ONCED_TOKEN_FILE
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT

# stage VERSION SOURCE BINARY: fills $work/VERSION with the services, built against SOURCE.
stage() {
	local dir=$work/$1 source=$2 go_files=("$services"/go/*.go)
	[ "$1" = current ] || go_files=("$services"/go/{main,handler,released,current}.go)
	[ "$1" != release ] || go_files=("$services"/go/{main,handler}.go)
	[ "$1" != 0.1.0 ] || go_files=("$services"/go/{main,handler,released}.go)
	cp -r "$services/node" "$dir"
	mkdir -p "$dir/node_modules/onced"
	cp -r "$source"/clients/typescript/{package.json,dist} "$dir/node_modules/onced"
	cp -r "$services/python" "$dir"
	cp -r "$source/clients/python/onced" "$dir/python"
	python -m compileall -q "$dir/python"
	ln -s "$3" "$dir/onced"
	scripts/build/go-in.sh "$source" build -ldflags=-s -o "$dir/go" "${go_files[@]}"
}

stage_release() { # VERSION COMMIT
	local folder
	folder=$(scripts/install/released.sh "$2")
	stage "$1" "$folder/source" "$folder/onced"
}

# service VERSION NAME: prints NAME=COMMAND.
service() {
	local gunicorn='SCRIPT_NAME=$PREFIX PYTHONPATH=python XDG_RUNTIME_DIR=$(mktemp -d) gunicorn --threads 16 --bind 127.0.0.1:$PORT'
	printf '%s=cd %q && ' "$2" "$work/$1"
	case $2 in
	gateway) echo './go -gateway ./onced' ;;
	go) echo './go' ;;
	unguarded) echo './go -unguarded' ;;
	fastapi) echo 'PYTHONPATH=python uvicorn --no-access-log --host 127.0.0.1 --port $PORT fastapi_service:app' ;;
	flask | django) echo "$gunicorn $2_service:app" ;;
	express | hono) echo "node $2.mjs" ;;
	express-parsed) echo 'node express.mjs parsed' ;;
	next) echo 'node ../node_modules/.bin/next start next --hostname 127.0.0.1 --port $PORT' ;;
	*) echo "conformance: no service is named $2: use $all" >&2 && return 2 ;;
	esac
}

# The release could not stand before Express's parsers. Hono stands for its web guard.
has_release() { [[ $1 != express && $1 != next ]]; }
suite() { python conformance/run.py --endpoints "$endpoint" "$@"; }

guards() {
	local name version flags=(--differences conformance/differences.json ${ONCED_LONG:+--all-pairs})
	for name in "${names[@]}"; do
		flags+=("$(service current "$name")")
		[ "$name" != gateway ] || flags+=(--proxy gateway)
		[[ $name != gateway && $name != go ]] || flags+=(--extras "$name")
		if [ -n "${ONCED_LONG:-}" ] && has_release "$name"; then flags+=(--release "$(service release "$name")"); fi
		for version in ${ONCED_LONG:+0.1.0 0.2.0} newest; do
			[ "$name" = next ] || flags+=(--release "$(service "$version" "$name" | sed "s/=/@$version=/")")
		done
		[ "$name" != next ] || (cd "$work/current/next" && node ../../node_modules/.bin/next build >"$work/next.log" 2>&1) || { cat "$work/next.log" && return 1; }
	done
	suite "${flags[@]}" --sdk "stripe-python=python '$work/current/python/stripe_charges.py'" --sdk "stripe-node=node '$work/current/stripe-charges.mjs'" "$@"
}

released() {
	local name flags=()
	for name in "${names[@]}"; do
		! has_release "$name" || flags+=("$(service release "$name")")
		[ "$name" != gateway ] || flags+=(--proxy gateway)
	done
	suite "${flags[@]}" "$@"
}

controls() {
	local name commands=()
	for name in "${names[@]}" unguarded; do
		! has_release "$name" || commands+=("$(service release "$name")")
	done
	python conformance/controls.py --endpoint "$endpoint" ${ONCED_LONG:+--slow} "${commands[@]}"
}

proxies() {
	DEBIAN="nginx haproxy caddy" scripts/install/frameworks.sh "$ONCED_FRAMEWORKS" python conformance/proxies.py "$endpoint" "$(service current gateway)"
}

upstreams() { python conformance/upstreams.py "$endpoint" "$work/current/onced" "$(service current unguarded)"; }

# Next and express-parsed have the guards of hono and express.
outage() {
	local name commands=() seconds=35
	[ -z "${ONCED_LONG:-}" ] || seconds=180
	for name in "${names[@]}"; do
		[[ $name = next || $name = express-parsed ]] || commands+=("$(service current "$name")")
	done
	python conformance/outage.py "$seconds" "$work/current/onced" "${commands[@]}"
}

# The first version of each service has the client of the newest release.
deploys() {
	local version source command commands=()
	for version in newest current; do
		source=$PWD
		[ "$version" = current ] || source=$(scripts/install/released.sh --source newest)/source
		cp "$services"/deploys/payments.* "$work/$version"
		scripts/build/go-in.sh "$source" build -ldflags=-s -o "$work/$version/payments" "$services/deploys/main.go"
	done
	for command in 'go=./payments' 'python=PYTHONPATH=python python payments.py' 'typescript=node payments.mjs'; do
		commands+=("${command%%=*}" "cd '$work/newest' && ${command#*=}" "cd '$work/current' && ${command#*=}")
	done
	python conformance/deploys.py "$endpoint" "${commands[@]}"
}

# Next's bundler follows no link out of its folder.
cp -al "$NODE_PATH" "$work" 2>/dev/null || cp -a "$NODE_PATH" "$work"
[ -n "${ONCED_BIN:-}" ] || go build -ldflags=-s -o "$work/onced" ./cmd/onced
stage current "$PWD" "$(realpath "${ONCED_BIN:-$work/onced}")"
stage_release release "$release"
stage_release newest newest
if [ -n "${ONCED_LONG:-}" ]; then
	stage_release 0.1.0 d58780a
	stage_release 0.2.0 5d8e1df
fi
ln -s "$work/node_modules/express4" "$work/release/node_modules/express"

port=$(cd conformance && python -c 'from harness.process import free_port; print(free_port())')
mkfifo "$work/ready"
"$work/current/onced" dev --nodes 1 --port "$port" -o json >"$work/ready" &
exec 3<"$work/ready"
read -r ready <&3
endpoint=$(grep -o 'http://[0-9.:]*' <<<"$ready")

if [ $# -gt 0 ]; then
	"$@"
else
	guards
	controls
	proxies
	upstreams
	outage
	deploys
	echo "conformance: all ok, $SECONDS s"
fi
