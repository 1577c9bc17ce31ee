# The lane deploy of .ci/run: what operators use.

kubernetes() {
	if [ "$EUID" -ne 0 ]; then echo "skipped: only root may make namespaces" && return; fi
	scripts/packages.sh install curl=curl ip=iproute2 nft=nftables nsenter=util-linux mkfs.ext4=e2fsprogs
	ONCED_LONG=$(length 0 1) deploy/test.sh
}

in_turn 1 "console" scripts/console.sh
step "monitoring" scripts/monitoring.sh
in_turn 3 "kubernetes" kubernetes
if $soak; then step "upgrades" scripts/upgrade.sh; fi
