#!/usr/bin/env bash
# Tests the recipes of docs/gateway/checkout.md and examples/shops/README.md: with Medusa, Vendure, a small REST
# service, and django-oscar, Rails and Laravel in Chromium. It installs the applications, Chromium and PostgreSQL.
# Usage: scripts/check/shops.sh [FLAGS OF GO TEST]     such as -run TestVendureCheckoutChargesOnce -v
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
needed=(chromium=chromium curl=curl php=php-cli puma=puma)
for library in ruby-rails ruby-pg php-laravel-framework php-pgsql; do # these have no program to look for
	dpkg-query -W -f '${Status}' "$library" 2>/dev/null | grep -q 'ok installed' || needed+=("$library=$library")
done
scripts/install/packages.sh install "${needed[@]}"
exec scripts/install/frameworks.sh shops scripts/install/postgres.sh go test -C test/system -tags long -count=1 -timeout 30m ./shops "$@"
