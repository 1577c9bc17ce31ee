#!/usr/bin/env bash
# Runs the manual on Debian hosts with real systemd, users, ssh, cron and ext4 disks. They are
# systemd-nspawn containers, in namespaces with no route out. It needs root, loop devices and cgroup2.
# It installs the rest, and makes the hosts' image once, in $ONCED_CACHE (default: ~/.cache/onced).
# Usage: [SUITE=bookworm] scripts/check/hosts.sh [FLAGS OF GO TEST]     such as -run TestUnitsReportARefusedFile
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH=$PATH:/usr/sbin

if [ "$EUID" -ne 0 ] || ! cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET); then
	echo "hosts.sh: it needs root, and a mounted cgroup2" >&2
	exit 1
fi
scripts/install/packages.sh install debootstrap=debootstrap systemd-nspawn=systemd-container ip=iproute2 mkfs.ext4=e2fsprogs xfs_io=xfsprogs

suite=${SUITE:-bookworm}
packages=systemd-sysv,dbus,sudo,openssh-server,curl,jq,cron,logrotate
image=${ONCED_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/onced}/hosts-$suite
mkdir -p "$(dirname "$image")"
(
	flock 9
	[ "$(cat "$image/.packages" 2>/dev/null)" != "$packages" ] || exit 0
	echo "making the image; its log is $image.log"
	rm -rf --one-file-system "$image"
	# Its mounts end with the namespace, also if it is interrupted.
	unshare --mount --pid --fork --mount-proc debootstrap --variant=minbase --include="$packages" "$suite" "$image" >"$image.log"
	echo "$packages" >"$image/.packages"
) 9>"$image.lock"

# The tests have no network, so what they need is built here.
. scripts/build/go-env.sh
go build -o bin/test/hosts/ ./cmd/onced
release=$(scripts/install/released.sh newest)

scratch=$(mktemp -d)
cgroup=$(mktemp -d "$cgroups$(sed -n 's/^0:://p' /proc/self/cgroup)/onced-hosts.XXXXXX")
chmod 755 "$cgroup"
clean_up() {
	echo 1 >"$cgroup/cgroup.kill"
	for _ in {1..300}; do
		if grep -q 'populated 0' "$cgroup/cgroup.events"; then break; fi
		sleep 0.1
	done
	find "$cgroup" -depth -type d -delete
	rm -rf "$scratch"
}
trap clean_up EXIT

TMPDIR=$scratch HOSTS_CGROUP=$cgroup HOSTS_IMAGE=$image HOSTS_RELEASE=$release \
	go test -C test/system/hosts -tags long -count=1 -timeout 40m -v -exec ./isolate.sh "$@"
