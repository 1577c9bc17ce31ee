#!/usr/bin/env bash
# Tests the TypeScript client and its recipes with the cluster at ONCED_ENDPOINTS:
#
#   scripts/install/frameworks.sh current|oldest clients/typescript/check.sh
set -eu
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
: "${ONCED_FRAMEWORKS:?run this under scripts/install/frameworks.sh}" "${ONCED_ENDPOINTS:?start a cluster with: onced dev}"
[ -n "${ONCED_TEST_POSTGRES:-}" ] || exec "$here/../../scripts/install/postgres.sh" "$here/check.sh"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
tests=("$here"/test/{*.test,client,tx}.js)

if [ "$ONCED_FRAMEWORKS" = current ]; then # the oldest set has no compiler
	"$here/build.sh" "$tmp/dist"
	diff -r "$tmp/dist" "$here/dist"

	# A user's project, with the recipes and the tests of the types.
	cd "$tmp"
	mkdir node_modules
	ln -s "$here" node_modules/onced
	ln -s "$NODE_PATH"/{pg,@types} node_modules
	echo '{"type": "module"}' >package.json
	cp "$here"/../recipes/{*.ts,recipes.test.js} "$here/test/types.ts" .
	cp types.ts required.cts
	tsc --strict --skipLibCheck --target es2022 --module node16 --types node ./*.ts required.cts
	cp "$here"/test/{optional,compatible}.ts .
	tsc --strict --exactOptionalPropertyTypes --noEmit --skipLibCheck --target es2022 --module node16 --types node optional.ts
	echo '{"compilerOptions": {"types": []}, "files": ["compatible.ts"]}' >tsconfig.json
	tsc --strict --noEmit --lib es2020 --module node16
	tests+=("$tmp/recipes.test.js")
fi
node --test --test-concurrency=2 "${tests[@]}"
