#!/usr/bin/env bash
# Prints an example of a Markdown page: a block that is fenced with ```LANGUAGE.
# Go tests use internal/lab/manual.
# Usage: scripts/check/example.sh PAGE[#HEADING] LANGUAGE [N]     the Nth one after that heading; default: 1
set -eu
if [ $# -lt 2 ]; then
	echo "usage: scripts/check/example.sh PAGE[#HEADING] LANGUAGE [N]" >&2
	exit 2
fi
IFS='#' read -r page heading <<<"$1"

awk -v heading="$heading" -v language="$2" -v wanted="${3:-1}" '
	$0 ~ "^#+ " heading "$" { heading = "" }
	heading != "" { next }
	found && $0 == "```" { exit }
	found { print }
	$0 == "```" language && ++seen == wanted { found = 1 }
	END { exit !found }
' "$page" || {
	echo "example: $1 has no example ${3:-1} in $2" >&2
	exit 1
}
