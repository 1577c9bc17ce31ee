#!/usr/bin/env bash
# Has a release write the fixtures that all later versions must read. Those of an
# earlier release are never made again to let a test pass.
# Usage: test/compat/fixtures.sh COMMIT     a commit of releases.txt
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

release=${1:?usage: test/compat/fixtures.sh COMMIT}
if ! grep -q -w "^$release" releases.txt; then
	echo "fixtures: add $release to test/compat/releases.txt first" >&2
	exit 2
fi
if [ -f "testdata/$release.log.gz" ]; then
	echo "fixtures: $release has its fixtures already, and they are never made again" >&2
	exit 2
fi
ONCED_LONG=1 go test -count=1 -run "^TestDataOfAKilledReleaseOpensInThisVersion$/^$release$" . -save
if grep -q -x "$release" releases.txt; then
	folder=$(../../scripts/released.sh --source "$release")
	LOG_FILE=$PWD/testdata/$release.log go test -C "$folder/source" -count=1 -vet=off \
		-run '^TestReleaseLogFixtureReachesEveryLevel$' ./fsm
	gzip -9 -n -f "testdata/$release.log"
fi
