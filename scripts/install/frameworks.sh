#!/usr/bin/env bash
# Runs a command with the pinned frameworks that the clients are tested against.
#
#   scripts/install/frameworks.sh current python clients/python/tests/test_client.py
#   scripts/install/frameworks.sh oldest node --test clients/typescript/test/client.js
#
# "current" has the latest frameworks, and "oldest" the oldest that the clients support.
# "orms" has the database libraries of scripts/check/transactions.sh, and "shops" the applications
# of scripts/check/shops.sh. All use this machine's Python and Node.
# DEBIAN="haproxy caddy" also provides those Debian packages, without installing them.
# Everything is downloaded once, into $ONCED_CACHE (default: ~/.cache/onced).
#
# To change a pin, edit requirements.in or package.json in test/frameworks/SET and run
#   uv pip compile --python-version 3.15 --no-header --no-annotate requirements.in -o requirements.txt
#   npm install --package-lock-only --omit-lockfile-registry-resolved
# there.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
if [ $# -lt 2 ] || [[ ! $1 =~ ^(current|oldest|orms|shops)$ ]]; then
	echo "usage: scripts/install/frameworks.sh current|oldest|orms|shops COMMAND..." >&2
	exit 2
fi
export ONCED_FRAMEWORKS=$1
shift
pins=$root/test/frameworks/$ONCED_FRAMEWORKS
cache=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}
mkdir -p "$cache"
export NEXT_TELEMETRY_DISABLED=1

# cached INSTALLER TEXT: sets $dir to the folder that INSTALLER fills, once for each TEXT.
cached() {
	dir=$cache/$1-$(sha256sum <<<"$2" | cut -c 1-12)
	[ ! -e "$dir/complete" ] || return 0
	"$root/scripts/install/require-runtimes.sh" python node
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
	dir=$("$root/scripts/install/packages.sh" unpack "$package")
	PATH=$PATH:$dir/usr/bin:$dir/usr/sbin
	export LD_LIBRARY_PATH=${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$dir/usr/lib/$HOSTTYPE-linux-gnu:$dir/lib/$HOSTTYPE-linux-gnu
done
cached python_packages "$(python3 -V && cat "$pins/requirements.txt")"
PATH=$dir/bin:$PATH
cached node_packages "$(cat "$pins/package-lock.json")"
export PATH=$dir/node_modules/.bin:$PATH NODE_PATH=$dir/node_modules PYTHONPATH=$root/clients/python
exec "$@"
