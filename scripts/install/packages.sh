#!/usr/bin/env bash
# Gets the Debian packages that tests need.
# Usage: scripts/install/packages.sh install PROGRAM=PACKAGE...   as root, installs the package of each
#                                                         program that is missing
#        scripts/install/packages.sh unpack PACKAGE               prints a folder with the package and what it needs
#
# Unpacking needs no root and, unlike installing, starts no servers. It happens once, into
# $ONCED_CACHE (default: ~/.cache/onced).
set -euo pipefail
PATH=$PATH:/usr/sbin

fail() {
	echo "packages.sh: $*" >&2
	exit 1
}

# apt fails if another one is updating its lists, so callers of this script queue.
lock_apt() {
	exec 8<"${BASH_SOURCE[0]}"
	flock 8
}

install() {
	local pair missing=()
	for pair; do
		command -v "${pair%%=*}" >/dev/null || missing+=("${pair#*=}")
	done
	[ ${#missing[@]} -gt 0 ] || return 0
	if [ "$EUID" -ne 0 ] || ! command -v apt-get >/dev/null; then
		fail "programs are missing. On Debian, run as root: apt-get install ${missing[*]}"
	fi
	lock_apt
	apt-get update -qq >&2
	DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y -qq "${missing[@]}" >/dev/null 8<&-
}

unpack() {
	local folder=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}/debian-$1
	mkdir -p "$(dirname "$folder")"
	exec 9>"$folder.lock"
	flock 9
	if [ ! -e "$folder/complete" ]; then
		command -v apt-get >/dev/null || fail "install what Debian calls $1, and put it on the PATH"
		lock_apt
		rm -rf "$folder"
		mkdir "$folder"
		cd "$folder"
		[ "$EUID" -ne 0 ] || apt-get update -qq >&2 || true # the lists that are there may do
		apt-get install -s --no-install-recommends "$1" | sed -n 's/^Inst \([^ ]*\).*/\1/p' |
			xargs -r apt-get download -qq -o APT::Sandbox::User=root >&2
		find . -maxdepth 1 -name '*.deb' -exec dpkg-deb -x {} . \; -delete
		touch complete
	fi
	echo "$folder"
}

case ${1:-}/$# in
install/*) install "${@:2}" ;;
unpack/2) unpack "$2" ;;
*)
	echo "usage: scripts/install/packages.sh install PROGRAM=PACKAGE... | unpack PACKAGE" >&2
	exit 2
	;;
esac
