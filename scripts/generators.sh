#!/usr/bin/env bash
# Validates a node's /openapi.json, and generates clients with openapi-python-client, openapi-typescript
# and oapi-codegen. Each must come without a warning, compile, and reserve, commit and replay.
# Usage: scripts/generators.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. test/compat/lib.sh

codegen=github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0
codegen_runtime=github.com/oapi-codegen/runtime@v1.9.1
validator=github.com/getkin/kin-openapi/cmd/validate@v0.153.0
programs=$root/test/generators/testdata
python_tools=$(scripts/tools.sh python generators)
node_tools=$(scripts/tools.sh node generators)/node_modules

# twice KEY COMMAND...: the first run commits, and the second gets the replay.
twice() {
	export KEY=$1
	shift
	{ "$@" && "$@"; } >said
	printf '%s\n' ran committed 'replayed charged' | diff - said
}

python_client() {
	echo '{"post_hooks": []}' >config.json
	"$python_tools/bin/openapi-python-client" generate --path "$work/openapi.json" --config config.json --meta none --output-path generated --fail-on-warning
	"$python_tools/bin/python" -m compileall -q generated
	cp "$programs/charge.py" .
	twice generated-python "$python_tools/bin/python" charge.py
}

typescript_client() {
	ln -s "$node_tools" node_modules
	cp "$programs/charge.mts" .
	node_modules/.bin/openapi-typescript "$work/openapi.json" -o generated.ts
	node_modules/.bin/tsc --strict --module nodenext --target es2022 --skipLibCheck charge.mts
	twice generated-typescript node charge.mjs
}

go_client() {
	mkdir generated
	cp "$programs/charge.go" .
	go run "$codegen" -generate types,client -package generated -o generated/client.go "$work/openapi.json"
	go mod init shop
	go get "$codegen_runtime"
	go build -mod=mod
	twice generated-go ./shop
}

go build -o "$work/onced" ./cmd/onced
serve "$work/onced"
curl --silent --fail "${ONCED_ENDPOINTS%%,*}/openapi.json" >"$work/openapi.json"
check "valid" go run "$validator" "$work/openapi.json"
check "openapi-python-client" python_client
check "openapi-typescript" typescript_client
check "oapi-codegen" go_client
exit "$failed"
