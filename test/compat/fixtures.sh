#!/usr/bin/env bash
# Has the newest release of releases.txt write the fixtures that all later versions must read.
# They are never made again to let a test pass.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

release=$(tail -n 1 releases.txt)
if [ -f "testdata/$release.log.gz" ]; then
	echo "fixtures: $release has its fixtures already, and they are never made again: add the new release to test/compat/releases.txt" >&2
	exit 2
fi
go test -count=1 -run '^TestDataOfAKilledReleaseOpensInThisVersion$' . -save
folder=$(../../scripts/install/released.sh --source "$release")
LOG_FILE=$PWD/testdata/$release.log ../../scripts/build/go-in.sh "$folder/source" test -count=1 -vet=off \
	-run '^TestReleaseLogFixtureReachesEveryLevel$' ./fsm
gzip -9 -n -f "testdata/$release.log"
