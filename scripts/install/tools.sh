#!/usr/bin/env bash
# Installs the pinned tools of test/lint that read Python or TypeScript, once, and
# prints their folder. It needs python3 with venv, or node with npm.
# With "rivals", it installs what the benchmark compares the clients with instead, and with
# "generators" what makes clients from the OpenAPI file.
# Usage: scripts/install/tools.sh python|node [rivals|generators]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-}/${2:-} in
python/) pins=test/lint/requirements.txt ;;
node/) pins=test/lint/package.json ;;
python/rivals) pins=tools/bench/peers/rivals/requirements.txt ;;
node/rivals) pins=tools/bench/peers/rivals/package.json ;;
python/generators) pins=test/generators/requirements.txt ;;
node/generators) pins=test/generators/package.json ;;
*)
	echo "usage: scripts/install/tools.sh python|node [rivals|generators]" >&2
	exit 2
	;;
esac
folder=${ONCED_TOOLS:-$PWD/bin/tools}/$1${2:+-$2}
mkdir -p "$(dirname "$folder")"
exec 9>"$folder.lock"
flock 9
if ! cmp -s "$pins" "$folder/installed"; then
	rm -rf "$folder"
	mkdir -p "$folder"
	if [ "$1" = python ]; then
		python3 -m venv "$folder"
		"$folder/bin/pip" install --quiet --no-compile --disable-pip-version-check -r "$pins"
	else
		cp "$pins" "$folder"
		npm install --prefix "$folder" --loglevel error --no-audit --no-fund --ignore-scripts
	fi >&2
	cp "$pins" "$folder/installed"
fi
echo "$folder"
