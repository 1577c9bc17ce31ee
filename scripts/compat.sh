#!/usr/bin/env bash
# Checks that programs written against a release keep working. It compares the exports of
# the Go, Python and TypeScript packages. Then it runs the release's own client tests:
# with its clients against today's server, and with today's clients against its server.
# The tests in scripts/compat cover data, flags, routes, metrics and the gateway.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/compat/lib.sh

module=github.com/onced/onced
python=$(scripts/tools.sh python)/bin/python
modules=$(scripts/tools.sh node)/node_modules
apidiff=$(go tool -n apidiff)
go build -o "$work/" ./cmd/onced
"$apidiff" -m -w "$work/today.api" $module

go_exports() {
	(cd "$released" && "$apidiff" -m -w "$work/released.api" $module)
	"$apidiff" -m -incompatible "$work/released.api" "$work/today.api" >changes 2> >(grep -v '^Ignoring internal' >&2)
	# The level is meant to rise, and the root package had only tests.
	! grep -v -e '^- ./fsm.Level: value changed' -e "^- package $module: removed" changes
}

# with_clients TREE: the release's tests and recipes, around the clients of TREE.
with_clients() {
	cp -R "$released"/clients/{typescript,recipes} .
	rm -r typescript/dist
	cp -R "$1"/clients/typescript/{dist,package.json} typescript
}

typescript_exports() {
	NODE_PATH=$modules node "$root/scripts/compat/exports.cjs" {"$released","$root"}/clients/typescript
	with_clients "$root"
	"$modules/.bin/tsc" -p typescript/test --noEmit --skipLibCheck
	"$modules/.bin/tsc" -p recipes --noEmit --skipLibCheck
}

python_client() { PYTHONPATH=$1/clients/python "$python" "$released/clients/python/tests/test_client.py"; }

typescript_client() {
	with_clients "$1"
	node --test typescript/test/client.js
}

releases=$(grep -x '[0-9a-f]\+' scripts/compat/releases.txt)
for release in $releases; do
	folder=$(scripts/released.sh "$release")
	released=$folder/source
	check "$release: Go exports" go_exports
	check "$release: Python exports" "$python" "$root/scripts/compat/exports.py" {"$released","$root"}/clients/python
	check "$release: TypeScript exports" typescript_exports
	serve "$work/onced"
	check "$release: its Python client, today's server" python_client "$released"
	check "$release: its TypeScript client, today's server" typescript_client "$released"
	serve "$folder/onced"
	check "$release: its server, today's Python client" python_client "$root"
	check "$release: its server, today's TypeScript client" typescript_client "$root"
done
exit "$failed"
