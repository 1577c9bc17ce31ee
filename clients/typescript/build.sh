#!/usr/bin/env bash
# Compiles src into dist, or into the given folder, for import and for require. dist is
# committed, so that npm can install the package from Git. Use the pinned compiler:
#
#   scripts/install/frameworks.sh current clients/typescript/build.sh
set -eu
here=$(dirname "${BASH_SOURCE[0]}")
out=${1:-$here/dist}
[ $# -gt 0 ] || rm -rf "$out"
tsc -p "$here" --outDir "$out"
tsc -p "$here" --outDir "$out/cjs" --module commonjs --noCheck
echo '{"type": "commonjs"}' >"$out/cjs/package.json"
version=$(cd "$here" && node -p 'require("./package.json").version')
for file in "$out"/{,cjs/}version.js; do
	text=$(<"$file")
	echo "${text/@VERSION@/$version}" >"$file"
done
