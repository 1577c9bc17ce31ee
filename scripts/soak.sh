#!/usr/bin/env bash
# Runs all of .ci/run at full length, which takes about an hour and a half on two
# processors, and then scripts/chaos.sh soak for SOAK_MINUTES (60). Both include the run that
# restores from the archive. Run it before a release, and after changes to storage or consensus.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."
.ci/run soak
go test -C test -tags long ./e2e -count=1 -run '^TestStrangersInTheDoor$' -strangers 10000
scripts/chaos.sh soak
