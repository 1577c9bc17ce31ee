#!/usr/bin/env bash
# Rolls three nodes under load from the newest release to this version, back, and forward again.
# Then it raises the feature level. Two more runs have distant nodes, and one far node.
# The gate has a shorter form of this test.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

ONCED_LONG=1 scripts/check/named-tests.sh TestRollingUpgradeAndRollbackFailNoRequest -C test ./e2e -count=1 -timeout 30m
