#!/usr/bin/env bash
# Converts the data directories of a stopped cluster of release e7d9c7e, which later
# versions cannot open. It needs Go, and this clone's git history.
# Usage: scripts/migrate.sh [--lost ID]... DIR...     see tools/migrate/README.md
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

"$root/tools/migrate/build.sh"
exec "$root/bin/migrate/migrate" "$@"
