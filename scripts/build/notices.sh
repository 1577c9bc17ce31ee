#!/usr/bin/env bash
# Prints the licences and notices of all modules that Go programs link, because most of them
# must be distributed with the programs. It fails if a module has no licence.
# Usage, in the module that built them: scripts/build/notices.sh PROGRAM...
set -euo pipefail

# notice_files FOLDER [OPTION OF find]...: a module may keep more of them with code that it has copied.
notice_files() {
	(cd "$1" && find . "${@:2}" -name testdata -prune -o -type f ! -name '*.go' \
		\( -iname 'licen[cs]e*' -o -iname 'unlicense*' -o -iname 'copying*' -o -iname 'notice*' -o -iname 'patents*' \) -print) |
		cut -c 3- | LC_ALL=C sort
}

# notices MODULE FOLDER [OPTION OF find]...
notices() {
	local module=$1 folder=$2 files file
	files=$(notice_files "${@:2}")
	if ! grep -q -i -E '^((un)?licen[cs]e|copying)[^/]*$' <<<"$files"; then
		echo "notices: $module has no licence file in $folder" >&2
		exit 1
	fi
	while read -r file; do
		printf '\n==== %s: %s\n\n' "$module" "$file"
		if grep -q -i 'Mozilla Public License' "$folder/$file"; then
			printf 'Its source is used unchanged. It is at https://%s, and this fetches it: go mod download %s\n\n' \
				"$(sed -E 's|(/v[0-9]+)?@.*||' <<<"$module")" "$module"
		fi
		cat "$folder/$file"
	done <<<"$files"
}

echo "onced contains the following software. Its own licence is in LICENSE."
notices Go "$(go env GOROOT)" -maxdepth 1
modules=$(go version -m "$@" | awk '$1 == "dep" {print $2}' | LC_ALL=C sort -u)
# shellcheck disable=SC2086
go list -m -f '{{.Path}}@{{.Version}} {{.Dir}}' $modules | while read -r module folder; do
	notices "$module" "$folder"
done
