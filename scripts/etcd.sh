#!/usr/bin/env bash
# Prints the path of an etcd server for comparisons under faults: the one in PATH, or else
# Debian's, which it unpacks once. Installing that package would also start a service.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

command -v etcd && exit
folder=${ONCED_TOOLS:-$PWD/bin/tools}/etcd
if [ ! -x "$folder/etcd" ]; then
	if ! command -v apt-get >/dev/null; then
		echo "etcd is not in PATH. Get it from https://etcd.io/docs/latest/install/" >&2
		exit 1
	fi
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	download() { (cd "$work" && apt-get download -qq etcd-server); }
	{ download || { apt-get update -qq && download; }; } >&2
	dpkg-deb -x "$work"/*.deb "$work"
	mkdir -p "$folder"
	mv "$work/usr/bin/etcd" "$folder"
fi
echo "$folder/etcd"
