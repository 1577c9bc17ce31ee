# Shared by compat.sh and installs.sh. Source it in the root of the repository.

root=$PWD
work=$(mktemp -d)
failed=0
server=
trap '{ kill $(jobs -p) && wait; } 2>/dev/null || true; rm -rf "$work"' EXIT
export PYTHONDONTWRITEBYTECODE=1

# serve PROGRAM: runs `PROGRAM dev` at $PORT, for all that follows.
serve() {
	stop_server
	: >"$work/dev.json"
	"$1" dev --port "${PORT:-5780}" -o json >"$work/dev.json" 2>"$work/dev.log" &
	server=$!
	until [ -s "$work/dev.json" ]; do
		kill -0 "$server" 2>/dev/null || { cat "$work/dev.log" >&2 && exit 1; }
		sleep 0.05
	done
	ONCED_ENDPOINTS=$(grep -oE 'http://[0-9.:]+' "$work/dev.json" | sort -u | paste -s -d , -)
	export ONCED_ENDPOINTS
}

# serve_encrypted PROGRAM: runs one node at $PORT that encrypts its responses.
serve_encrypted() {
	stop_server
	local port=${PORT:-5780}
	"$1" encryption keygen >"$work/encryption.keys"
	"$1" server --data-dir "$(mktemp -d "$work/data.XXXXXX")" --encryption-key-file "$work/encryption.keys" \
		--http-addr "127.0.0.1:$port" --peer-addr "127.0.0.1:$((port + 1))" >"$work/dev.log" 2>&1 &
	server=$!
	export ONCED_ENDPOINTS=http://127.0.0.1:$port
	until "$1" check ready >/dev/null 2>&1; do
		kill -0 "$server" 2>/dev/null || { cat "$work/dev.log" >&2 && exit 1; }
		sleep 0.05
	done
	"$1" encryption activate >/dev/null
}

stop_server() {
	if [ -n "$server" ] && kill "$server" 2>/dev/null; then wait "$server" || true; fi
	server=
}

# check NAME COMMAND...: runs a check in an empty folder, and shows its output if it fails.
check() {
	local name=$1 began=$SECONDS
	shift
	(cd "$(mktemp -d "$work/check.XXXXXX")" && "$@") >"$work/check.log" 2>&1 & # in a condition, set -e has no effect
	if wait $!; then
		echo "$name: ok, $((SECONDS - began)) s"
	else
		echo "$name: FAILED"
		tail -n 60 "$work/check.log"
		failed=1
	fi
}
