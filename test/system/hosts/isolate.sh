#!/bin/sh
# Runs the tests' program in the control group of scripts/check/hosts.sh, with its own mounts, processes and
# network. That has only a bridge, so the manual's addresses lead to nothing but the tests' hosts.
set -eu
if [ $$ -ne 1 ]; then
	echo $$ >"$HOSTS_CGROUP/cgroup.procs"
	exec unshare --cgroup --mount --net --pid --kill-child --mount-proc "$0" "$@"
fi

mount -t tmpfs none /run
mount -t cgroup2 none /sys/fs/cgroup
mkdir /sys/fs/cgroup/tests # a group with subgroups must have no processes
echo $$ >/sys/fs/cgroup/tests/cgroup.procs

ip link set lo up
ip link add site address 02:00:00:00:00:fe up type bridge
ip address add 10.0.0.254/24 dev site

# This shell stays the first process, and reaps the orphans of a power cut.
HOSTS_ISOLATED=1 "$@" || exit
