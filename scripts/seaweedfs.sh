#!/usr/bin/env bash
# Prints the path of SeaweedFS, the S3 server that the tests of the archive run against: the weed
# in PATH, or else conda-forge's, which micromamba installs once into $ONCED_CACHE (default: ~/.cache/onced).
# It exits with 3 if neither weed nor micromamba is there. The tests then skip S3.
set -euo pipefail

command -v weed && exit
version=4.18
folder=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}/seaweedfs-$version
if [ ! -e "$folder/complete" ]; then
	command -v micromamba >/dev/null || {
		echo "seaweedfs.sh: put SeaweedFS's weed on the PATH, or micromamba, which installs it" >&2
		exit 3
	}
	mkdir -p "$(dirname "$folder")"
	exec 9>"$folder.lock"
	if command -v flock >/dev/null; then flock 9; fi # go test runs packages side by side
	if [ ! -e "$folder/complete" ]; then
		rm -rf "$folder"
		micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge "seaweedfs=$version" >&2
		touch "$folder/complete"
	fi
fi
echo "$folder/bin/weed"
