#!/usr/bin/env bash
# Starts the shop of docs/code/payments.md with three nodes, its database and a mock provider.
# Ctrl-C stops them, and deletes their data. Open requests get STOP_SECONDS (10) to end.
# It needs Go, and Python 3.15 or newer.
# The shop listens on PORT (8080), the provider on PORT+1, and the nodes from PORT+10 to PORT+31.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
port=${PORT:-8080}
stop_seconds=${STOP_SECONDS:-10}

scripts/install/require-runtimes.sh python
go build -o bin/ ./cmd/onced
python=python3
if ! python3 -c 'import fastapi, stripe, uvicorn; stripe.StripeClient("").v1' 2>/dev/null; then
	python=bin/shop/bin/python
	[ "$($python -V 2>/dev/null)" = "$(python3 -V)" ] || python3 -m venv --clear bin/shop
	$python -m pip install -q --disable-pip-version-check -c test/frameworks/current/requirements.txt fastapi requests stripe uvicorn
fi

# Lets the shop finish its open requests, and kills it after STOP_SECONDS.
stop_shop() {
	local tenths=$((stop_seconds * 10))
	kill "$shop" 2>/dev/null || return 0
	while kill -0 "$shop" 2>/dev/null && ((tenths-- > 0)); do sleep 0.1; done
	{ kill -KILL "$shop" && wait "$shop"; } 2>/dev/null || true
}

data=$(mktemp -d)
finish() {
	trap '' INT TERM HUP QUIT
	# The shop stops first, so that it can still record its outcomes.
	local pid newest_first=
	for pid in $(jobs -p); do newest_first="$pid $newest_first"; done
	for pid in $newest_first; do
		if [ "$pid" = "${shop:-}" ]; then stop_shop; else kill "$pid" 2>/dev/null && wait "$pid" || true; fi
	done
	rm -rf "$data"
}
trap finish EXIT
trap 'exit 130' INT TERM HUP QUIT

# start NAME TEXT COMMAND...: starts a program, and waits until it has printed TEXT.
start() {
	local log=$data/$1.log text=$2
	shift 2
	: >"$log"
	set -m # a process group of its own, or Ctrl-C would stop all programs at once
	"$@" </dev/null >>"$log" 2>&1 &
	set +m
	until grep -q "$text" "$log"; do
		kill -0 $! 2>/dev/null || {
			cat "$log" >&2
			exit 1
		}
		sleep 0.1
	done
}

unset ONCED_TOKEN ONCED_TOKEN_FILE ONCED_LINEAGE ONCED_NAMESPACE ONCED_CA_FILE ONCED_CLIENT_CERT # those of another cluster
export ONCED_ENDPOINTS=http://127.0.0.1:$((port + 10)),http://127.0.0.1:$((port + 20)),http://127.0.0.1:$((port + 30))
export SHOP_PROVIDER=http://127.0.0.1:$((port + 1)) SHOP_DATABASE=$data/shop.db
export PYTHONPATH=clients/python:clients/recipes PYTHONDONTWRITEBYTECODE=1

start cluster endpoints bin/onced dev --port $((port + 10)) -o json
bin/onced ns set shop >/dev/null
start provider listening $python examples/fastapi/provider.py $((port + 1))
start shop 'Uvicorn running' $python -m uvicorn --app-dir examples/fastapi app:app --port "$port"
shop=$!

echo "shop      http://127.0.0.1:$port, with its log in $data/shop.log"
echo "provider  $SHOP_PROVIDER/effects"
echo "console   http://127.0.0.1:$((port + 10))"
echo "Ctrl-C stops the shop."
wait $shop
