#!/usr/bin/env bash
# Tests the recipes of docs/gateway/checkout.md: with Medusa, Vendure, django-oscar in Chromium, and
# a small REST service. It installs the applications, Chromium and PostgreSQL.
# Usage: scripts/shops.sh [FLAGS OF GO TEST]     such as -run TestVendureCheckoutChargesOnce -v
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/packages.sh install chromium=chromium curl=curl
exec scripts/frameworks.sh shops scripts/postgres.sh go test -C test/system -tags long -count=1 -timeout 30m ./shops "$@"
