#!/usr/bin/env bash
# Tests the files for Prometheus and Grafana in deploy/monitoring: promtool checks the
# alerts with made-up figures, and then a real Prometheus watches three nodes while two
# of them are killed, and gateways with each of their faults.
# Prometheus is downloaded from Debian if it is missing.
# Usage: scripts/check/monitoring.sh [rules|live]     default: both
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
began=$SECONDS

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
if ! command -v prometheus >/dev/null || ! command -v promtool >/dev/null; then
	PATH=$PATH:$(scripts/install/packages.sh unpack prometheus)/usr/bin
fi

check_rules() {
	promtool check rules deploy/monitoring/alerts.yaml
	promtool test rules test/monitoring/alerts_test.yaml test/monitoring/day_test.yaml
	# The same cases, with the labels that the Prometheus Operator and the chart's PodMonitor add.
	mkdir -p bin/test
	sed -E '/series: .*instance="[a-z]"/ {
		/namespace=/! s/job=/namespace="onced",&/
		s/instance=("[a-z]")/&,pod=\1,container="onced",endpoint="http"/
	}' test/monitoring/alerts_test.yaml >bin/test/alerts_operator_test.yaml
	promtool test rules bin/test/alerts_operator_test.yaml
}

check_live() {
	scripts/check/named-tests.sh 'TestEachOutagePagesTheOperatorOnce TestGatewayAlertsFire TestRetryOfAnUncertainKeyFiresATicketAlert' \
		-C test -tags prometheus ./monitoring -count=1 -timeout 300s
}

case ${1:-} in
rules | live) "check_$1" ;;
'')
	check_rules
	check_live
	;;
*) echo "usage: scripts/check/monitoring.sh [rules|live]" >&2 && exit 2 ;;
esac
echo "monitoring: all ok, $((SECONDS - began)) s"
