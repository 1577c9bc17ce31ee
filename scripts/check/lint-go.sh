#!/usr/bin/env bash
# Runs a linter on all Go modules, with the files that only a build tag shows.
# Usage: scripts/check/lint-go.sh vet|staticcheck
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

case ${1:-} in
vet) linter=(go vet) ;;
staticcheck) linter=(env GOGC=400 GOMEMLIMIT=4GiB "$(go tool -n staticcheck)") ;;
*) echo "usage: scripts/check/lint-go.sh vet|staticcheck" >&2 && exit 2 ;;
esac

failed=0
lint() { # MODULE TAGS PACKAGE...
	(cd "$1" && "${linter[@]}" -tags "$2" "${@:3}") || failed=1
}

lint . long ./...
lint . long,chaos ./cmd/onced/internal/server
lint test long,clients,prometheus ./...
lint tools/bench long ./...
if [ "$1" = vet ]; then
	lint deploy long ./...
	lint test/system long ./...
else
	lint test/system long ./path ./hosts
fi
exit "$failed"
