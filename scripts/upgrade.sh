#!/usr/bin/env bash
# Rolls three nodes under load from each release of test/compat/releases.txt to this version,
# back, and forward again. Then it raises the feature level. Two more runs have distant nodes, and one far node.
# SOME=1 takes only the newest release.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."

releases=$(test/compat/releases.sh)
if [ "${SOME:-}" = 1 ]; then releases=$(tail -n 1 <<<"$releases"); fi
minutes=$((10 + 10 * $(wc -w <<<"$releases"))) # one release takes up to five on a busy machine
ONCED_LONG=1 scripts/named-tests.sh TestRollingUpgradeAndRollbackFailNoRequest -C test ./e2e -count=1 -timeout "${minutes}m" -upgrade.from "$releases"
