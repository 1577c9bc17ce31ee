# shellcheck shell=bash disable=SC2154 # .ci/run sets soak and work
# The lane deploy of .ci/run: what operators use.

chart() {
	scripts/install/packages.sh install curl=curl ip=iproute2 nft=nftables nsenter=util-linux mkfs.ext4=e2fsprogs
	deploy/test.sh --chart
}

aside "alert rules" scripts/check/monitoring.sh rules
beside "monitoring" scripts/check/monitoring.sh live
step "chart" chart
if $soak; then
	step "console" scripts/check/console.sh
	step "shops" scripts/check/shops.sh
	step "kubernetes" env ONCED_LONG=1 deploy/test.sh
	step "hosts" scripts/check/hosts.sh
fi
