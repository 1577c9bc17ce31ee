#!/usr/bin/env bash
# Fails, and names the version to install, if a runtime on the PATH is missing or too old.
# Debian's own are older than the clients require, so no script installs them.
# Usage: scripts/install/require-runtimes.sh python|node|java...
set -euo pipefail

failed=0
require() { # NAME MINIMUM COMMAND...
	local found
	found=$("${@:3}" 2>/dev/null | grep -o -E '[0-9]+(\.[0-9]+)*' | head -n 1) || true
	if [ -z "$found" ] || ! printf '%s\n' "$2" "$found" | sort -V -C; then
		echo "$1 $2 or newer is required, and the PATH has ${found:-none}" >&2
		failed=1
	fi
}

for runtime; do
	case $runtime in
	python) require Python 3.15 python3 --version ;;
	node) require Node.js 26 node --version ;;
	java) require JDK 25 javac --version && require Maven 3.10 mvn -B --version ;;
	*) echo "usage: scripts/install/require-runtimes.sh python|node|java..." >&2 && exit 2 ;;
	esac
done
exit "$failed"
