#!/usr/bin/env bash
# Validates a node's /openapi.json, and generates clients with openapi-python-client, openapi-typescript,
# oapi-codegen and two Java libraries of OpenAPI Generator. Each must compile, set a lease, reserve, release,
# commit and replay. All but OpenAPI Generator, which warns of every OpenAPI 3.1 file, must come without a warning.
# Usage: scripts/check/generators.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/compat/lib.sh

codegen=github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0
codegen_runtime=github.com/oapi-codegen/runtime@v1.9.1
validator=github.com/getkin/kin-openapi/cmd/validate@v0.153.0
openapi_generator=org.openapitools:openapi-generator-cli:7.27.0
maven_dependency=org.apache.maven.plugins:maven-dependency-plugin:3.8.1
programs=$root/test/generators/testdata
python_tools=$(scripts/install/tools.sh python generators)
node_tools=$(scripts/install/tools.sh node generators)/node_modules

# release_commit_replay KEY COMMAND...: the first run releases, the second commits, and the third gets the replay.
release_commit_replay() {
	export KEY=$1
	shift
	{ "$@" && "$@" && "$@"; } >said
	printf '%s\n' 'reserved for 1m30s' released 'reserved for 1m30s' committed 'replayed charged' | diff - said
}

python_client() {
	echo '{"post_hooks": []}' >config.json
	"$python_tools/bin/openapi-python-client" generate --path "$work/openapi.json" --config config.json --meta none --output-path generated --fail-on-warning
	"$python_tools/bin/python" -m compileall -q generated
	cp "$programs/charge.py" .
	release_commit_replay generated-python "$python_tools/bin/python" charge.py
}

typescript_client() {
	ln -s "$node_tools" node_modules
	cp "$programs/charge.mts" .
	node_modules/.bin/openapi-typescript "$work/openapi.json" -o generated.ts
	# openapi-typescript needs the compiler API of TypeScript 5, which therefore has the plain name.
	node_modules/typescript7/bin/tsc --strict --module nodenext --target es2025 --types node --skipLibCheck charge.mts
	release_commit_replay generated-typescript node charge.mjs
}

go_client() {
	mkdir generated
	cp "$programs/charge.go" .
	go run "$codegen" -generate types,client -package generated -o generated/client.go "$work/openapi.json"
	go mod init shop
	go get "$codegen_runtime"
	go build -mod=mod
	release_commit_replay generated-go ./shop
}

# java_client LIBRARY: the libraries differ in how a program sets the address, so the document names it.
java_client() {
	sed "s|\"servers\":\[{\"url\":\"/\"|\"servers\":[{\"url\":\"${ONCED_ENDPOINTS%%,*}\"|" "$work/openapi.json" >openapi.json
	grep -q -F "${ONCED_ENDPOINTS%%,*}" openapi.json
	"$root/scripts/check/java.sh" with mvn -B -q "$maven_dependency:copy" -Dartifact="$openapi_generator" -Dmdep.stripVersion -DoutputDirectory=.
	java -jar openapi-generator-cli.jar generate -i openapi.json -g java --library "$1" -p enumUnknownDefaultCase=true
	cp "$programs/Charge.java" src/main/java
	"$root/scripts/check/java.sh" with mvn -B -q compile "$maven_dependency:build-classpath" -Dmdep.outputFile=libraries
	release_commit_replay "generated-java-$1" java -cp "target/classes:$(<libraries)" Charge
}

go build -o "$work/onced" ./cmd/onced
serve "$work/onced"
curl --silent --fail "${ONCED_ENDPOINTS%%,*}/openapi.json" >"$work/openapi.json"
check "valid" go run "$validator" "$work/openapi.json"
check "openapi-python-client" python_client
check "openapi-typescript" typescript_client
check "oapi-codegen" go_client
check "OpenAPI Generator, native" java_client native
check "OpenAPI Generator, restclient" java_client restclient
exit "$failed"
