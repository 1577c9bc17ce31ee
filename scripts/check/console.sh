#!/usr/bin/env bash
# Tests the web console in Chromium.
set -eu

usage() {
	cat <<'USAGE'
usage: console.sh [COMMAND]

  test                     all pages and states, at a node that is none, then a
                           night at a real cluster of three (the default)
  serve [STATE]            serve the console in a state, to work on its pages:
                           healthy, thousands, no-majority and others
  pictures FOLDER [NAME]   take pictures of all pages, or of those named
USAGE
}

case ${1:-test} in
test | serve | pictures) ;;
*)
	usage >&2
	exit 2
	;;
esac

"$(dirname "${BASH_SOURCE[0]}")/../install/packages.sh" install chromium=chromium

module=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../test/system/console" && pwd)
case ${1:-test} in
test)
	cd "$module"
	go vet . && exec go test -timeout 10m .
	;;
serve) exec go -C "$module" run . -state "${2:-healthy}" ;;
pictures) exec go -C "$module" run . -pictures "$(realpath -m "${2:?name a folder}")" "${@:3}" ;;
esac
