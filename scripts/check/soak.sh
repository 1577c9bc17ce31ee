#!/usr/bin/env bash
# Runs .ci/run soak, which takes hours, and then scripts/chaos.sh soak for SOAK_MINUTES (60).
# Run it before a release, and after changes to storage or consensus.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
.ci/run soak
ONCED_LONG=1 scripts/check/named-tests.sh TestStalledHandshakesBlockNoCallerOrNode -C test -tags long ./e2e -count=1 -strangers 10000
scripts/chaos.sh soak
