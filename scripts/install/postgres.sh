#!/usr/bin/env bash
# Runs a command beside a throw-away PostgreSQL on loopback, whose URL is in
# ONCED_TEST_POSTGRES. As root on Debian it installs the server if it is missing.
# Usage: scripts/install/postgres.sh COMMAND...     --programs only prints the folder of initdb
set -eu
[ $# -gt 0 ] || { echo "usage: scripts/install/postgres.sh COMMAND..." >&2 && exit 2; }
[ -z "${ONCED_TEST_POSTGRES:-}" ] || [ "$1" = --programs ] || exec "$@"

find_initdb() { command -v initdb || find /usr/lib/postgresql -name initdb 2>/dev/null | sort -V | tail -n 1; }
[ -n "$(find_initdb)" ] || "$(dirname "${BASH_SOURCE[0]}")/packages.sh" install initdb=postgresql
programs=$(dirname "$(find_initdb)")
if [ "$1" = --programs ]; then echo "$programs" && exit; fi

dir=$(mktemp -d)
owner=(env)
if [ "$(id -u)" -eq 0 ]; then # PostgreSQL refuses to run as root
	chown nobody "$dir"
	owner=(runuser -u nobody --)
fi
pg() { (cd "$dir" && "${owner[@]}" "$programs/$1" -D "$dir/data" "${@:2}"); }
trap 'pg pg_ctl stop -m immediate >/dev/null 2>&1 || true; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM HUP

pg initdb -U onced -A trust -E UTF8 --no-locale --no-sync >/dev/null
for _ in 1 2 3 4 5; do # the port may be taken
	port=$((10000 + RANDOM % 1000))
	if pg pg_ctl start -w -l "$dir/log" -o "-h 127.0.0.1 -p $port -k $dir -N 200 -F" >/dev/null 2>&1; then
		ONCED_TEST_POSTGRES="postgresql://onced@127.0.0.1:$port/postgres" "$@"
		exit
	fi
done
cat "$dir/log" >&2
exit 1
