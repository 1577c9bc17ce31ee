#!/usr/bin/env bash
# Runs a command with the pinned frameworks that the clients are tested against.
#
#   scripts/frameworks.sh current python clients/python/tests/test_client.py
#   scripts/frameworks.sh oldest node --test clients/typescript/test/client.js
#
# "current" uses this machine's Python (3.11 or later) and Node (20 or later). "oldest"
# gets Python 3.9 and Node 18 from conda-forge, and needs micromamba for that. "newest" gets Python
# 3.15 from there, and has only SQLModel and the SDKs of OpenTelemetry. "oldest-python" is
# Python 3.9 without any package.
# "orms" is like "current", with the database libraries of scripts/transactions.sh, and
# "shops" with the applications of scripts/shops.sh, and Node 24 from conda-forge.
# DEBIAN="haproxy caddy" also provides those Debian packages, without installing them.
# Everything is downloaded once, into $ONCED_CACHE (default: ~/.cache/onced).
#
# To change a pin, edit requirements.in or package.json in scripts/frameworks/SET and run
#   uv pip compile --python-version 3.11 --no-header --no-annotate requirements.in -o requirements.txt
#   npm install --package-lock-only --omit-lockfile-registry-resolved
# there (with 3.9 for the oldest set, and 3.15 for the newest).
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# -lt 2 ] || [[ ! $1 =~ ^(current|oldest|oldest-python|newest|orms|shops)$ ]]; then
	echo "usage: scripts/frameworks.sh current|oldest|oldest-python|newest|orms|shops COMMAND..." >&2
	exit 2
fi
export ONCED_FRAMEWORKS=$1
shift
pins=$root/scripts/frameworks/$ONCED_FRAMEWORKS
cache=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}
mkdir -p "$cache"
export NEXT_TELEMETRY_DISABLED=1

# cached INSTALLER TEXT: sets $dir to the folder that INSTALLER fills, once for each TEXT.
cached() {
	dir=$cache/$1-$(sha256sum <<<"$2" | cut -c 1-12)
	[ ! -e "$dir/complete" ] || return 0
	(
		flock 9
		[ ! -e "$dir/complete" ] || exit 0
		echo "frameworks: downloading into $dir"
		rm -rf "$dir"
		mkdir "$dir"
		cd "$dir"
		"$1"
		touch complete
	) 9>"$dir.lock" >&2
}

runtimes() {
	command -v micromamba >/dev/null || {
		echo "frameworks: the $ONCED_FRAMEWORKS set needs micromamba on PATH"
		exit 1
	}
	micromamba create -q -y -p "$dir/env" -c conda-forge "${versions[@]}"
}

python_packages() {
	python3 -m venv .
	bin/pip install -q --no-deps -r "$pins/requirements.txt"
}

node_packages() {
	cp "$pins"/package*.json .
	npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error
}

PATH=$PATH:/usr/sbin
for package in ${DEBIAN:-}; do
	! command -v "$package" >/dev/null || continue
	dir=$("$root/scripts/packages.sh" unpack "$package")
	PATH=$PATH:$dir/usr/bin:$dir/usr/sbin
	export LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$dir/usr/lib/$HOSTTYPE-linux-gnu:$dir/lib/$HOSTTYPE-linux-gnu
done
case $ONCED_FRAMEWORKS in
oldest) versions=(python=3.9 nodejs=18) ;;
oldest-python) versions=(python=3.9) ;;
newest) versions=(python=3.15) ;;
shops) versions=(nodejs=24) ;;
*) versions=() ;;
esac
if [ ${#versions[@]} -gt 0 ]; then
	cached runtimes "${versions[*]}"
	PATH=$dir/env/bin:$PATH
fi
[ "$ONCED_FRAMEWORKS" != oldest-python ] || PYTHONPATH=$root/clients/python exec "$@"
cached python_packages "$(python3 -V && cat "$pins/requirements.txt")"
PATH=$dir/bin:$PATH
cached node_packages "$(cat "$pins/package-lock.json")"
export PATH=$dir/node_modules/.bin:$PATH NODE_PATH=$dir/node_modules PYTHONPATH=$root/clients/python
exec "$@"
