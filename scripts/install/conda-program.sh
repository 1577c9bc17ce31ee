#!/usr/bin/env bash
# Prints the path of a program that tests need: the one in PATH, or else conda-forge's, which
# micromamba installs once into $ONCED_CACHE (default: ~/.cache/onced).
# It exits with 3 if neither the program nor micromamba is there.
# Usage: scripts/install/conda-program.sh PROGRAM PACKAGE VERSION
set -euo pipefail

program=$1 package=$2 version=$3
command -v "$program" && exit
folder=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}/$package-$version
if [ ! -e "$folder/complete" ]; then
	command -v micromamba >/dev/null || {
		echo "conda-program.sh: put $program on the PATH, or micromamba, which installs it" >&2
		exit 3
	}
	mkdir -p "$(dirname "$folder")"
	exec 9>"$folder.lock"
	if command -v flock >/dev/null; then flock 9; fi # go test runs packages side by side
	if [ ! -e "$folder/complete" ]; then
		rm -rf "$folder"
		micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge "$package=$version" >&2
		touch "$folder/complete"
	fi
fi
echo "$folder/bin/$program"
