#!/usr/bin/env bash
# Prints the path of an etcd server for comparisons under faults: the one in PATH, or else
# Debian's, which it unpacks once. Installing that package would also start a service.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

command -v etcd && exit
folder=$(scripts/install/packages.sh unpack etcd-server)
echo "$folder/usr/bin/etcd"
