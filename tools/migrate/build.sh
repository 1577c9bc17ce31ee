#!/usr/bin/env bash
# Builds the programs of scripts/migrate.sh into bin/migrate. The files in the folders
# e7d9c7e and 946f7a5 are laid over the sources of those releases.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

for release in e7d9c7e 946f7a5; do
	folder=$(scripts/install/released.sh --source $release)
	files=$(cd tools/migrate/$release && printf '%s\n' */*.go | sed "s|.*|\"&\": \"../../../../tools/migrate/$release/&\"|" | paste -s -d , -)
	go build -C "$folder/source" -buildvcs=false -tags migration -overlay <(echo "{\"Replace\": {$files}}") -o "$PWD/bin/migrate/$release" ./migration
done
go build -buildvcs=false -o bin/migrate/ ./tools/migrate
