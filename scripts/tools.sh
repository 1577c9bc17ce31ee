#!/usr/bin/env bash
# Installs the pinned tools of scripts/lint that read Python or TypeScript, once, and
# prints their folder. It needs python3 with venv, or node with npm.
# Usage: scripts/tools.sh python|node
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

case ${1:-} in
python) pins=scripts/lint/requirements.txt ;;
node) pins=scripts/lint/package.json ;;
*)
	echo "usage: scripts/tools.sh python|node" >&2
	exit 2
	;;
esac
folder=${ONCED_TOOLS:-$PWD/bin/tools}/$1
if ! cmp -s "$pins" "$folder/installed"; then
	rm -rf "$folder"
	mkdir -p "$folder"
	if [ "$1" = python ]; then
		python3 -m venv "$folder"
		"$folder/bin/pip" install --quiet --no-compile --disable-pip-version-check -r "$pins"
	else
		cp "$pins" "$folder"
		npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts
		find "$folder" -name '*.go' -delete # ./... would take them for ours
	fi >&2
	cp "$pins" "$folder/installed"
fi
echo "$folder"
