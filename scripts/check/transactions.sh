#!/usr/bin/env bash
# Tests Tx in all languages, with every adapter, on a throw-away PostgreSQL and through
# PgBouncer. ONCED_LONG=1 runs 300 races for each adapter instead of 20, all
# adapters through PgBouncer, and also the clients of 0.1.0 and 0.2.0.
# Usage: scripts/check/transactions.sh [FLAGS OF GO TEST]     such as -run 'Awkward/prisma' -v
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if [ "${ONCED_FRAMEWORKS:-}" != orms ]; then
	DEBIAN=pgbouncer exec scripts/install/frameworks.sh orms scripts/install/postgres.sh scripts/check/transactions.sh "$@"
fi
project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT
export TXTEST_PROJECT=$project PYTHONDONTWRITEBYTECODE=1

# A user's project in TypeScript. The client of Prisma 7 needs no engine; the variable keeps the
# command from downloading the one for migrations.
mkdir "$project/node_modules"
ln -s "$NODE_PATH"/* "$project/node_modules"
ln -s "$PWD/clients/typescript" "$project/node_modules/onced"
cp test/system/tx/testdata/{schema.prisma,contract.prisma} "$project"
(cd "$project" && PRISMA_SCHEMA_ENGINE_BINARY=$(type -P true) CHECKPOINT_DISABLE=1 node "$NODE_PATH/prisma7/build/index.js" generate --no-hints --schema schema.prisma >/dev/null)
cp test/system/tx/testdata/prisma.config.ts "$project"
(cd "$project" && DO_NOT_TRACK=1 NO_UPDATE_NOTIFIER=1 prisma contract emit >emit.log 2>&1) || { cat "$project/emit.log" && exit 1; }

# Java's workers are among the tests of onced-spring. The same classes run on Spring Boot 3.5 and 4.
classpath() {
	scripts/check/java.sh with mvn -B -q -f clients/java -pl onced-spring -am "${@:2}" dependency:build-classpath -Dmdep.outputFile="$project/$1"
}
classpath boot4 test-compile
classpath boot3 compile -Pboot3

timeout=20m
[ "${ONCED_LONG:-}" != 1 ] || timeout=80m
go test -C test/system/tx -count=1 -parallel 3 -timeout "$timeout" . "$@"
