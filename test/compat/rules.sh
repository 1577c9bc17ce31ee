#!/usr/bin/env bash
# Has a release decide the scenarios of fsm/pinned_rules_scenarios_test.go and some seeded logs, and
# saves its results and state hashes as fsm/testdata/rules_COMMIT.log.gz. Only the scenarios and their
# writer come from this tree, so running it again cannot hide a changed rule.
# Usage: test/compat/rules.sh COMMIT     a commit of releases.txt that knows every field of the scenarios
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

release=${1:?usage: test/compat/rules.sh COMMIT}
if ! grep -q -x "$release" test/compat/releases.txt; then
	echo "rules: add $release to test/compat/releases.txt first" >&2
	exit 2
fi
source=$(scripts/install/released.sh --source "$release")/source

work=$(mktemp -d "$source/.rules.XXXXXX")
trap 'rm -rf "$work"' EXIT
cp fsm/pinned_rules*_test.go "$work"

RULES_FILE=$work/rules.log scripts/build/go-in.sh "$source" test -count=1 -vet=off -run '^TestWritePinnedRules$' "$work"
gzip -9 -n "$work/rules.log"
mv "$work/rules.log.gz" "fsm/testdata/rules_$release.log.gz"
