#!/usr/bin/env bash
# Tests the files for Prometheus and Grafana in deploy/monitoring: promtool checks the
# alerts with made-up figures, and then a real Prometheus watches three nodes while two
# of them are killed. This takes a minute. Prometheus is downloaded from Debian if it is
# missing.
set -eu
cd "$(dirname "${BASH_SOURCE[0]}")/.."
began=$SECONDS

GOTOOLCHAIN=$(sed -n 's/^toolchain //p' go.mod)
export GOTOOLCHAIN
tree=$PWD/bin/test/prometheus
export PATH=$PATH:$tree/usr/bin

# The package is unpacked next to the other things that tests build. Installing it would
# start a service and need a dozen more packages.
if ! command -v prometheus >/dev/null || ! command -v promtool >/dev/null; then
	command -v apt-get >/dev/null || {
		echo "monitoring.sh: prometheus and promtool are needed: https://prometheus.io/download" >&2
		exit 1
	}
	if [ "$(id -u)" -eq 0 ]; then apt-get update -qq; fi
	rm -rf "$tree"
	mkdir -p "$tree"
	(cd "$tree" && apt-get download -qq -o APT::Sandbox::User=root prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb)
fi

promtool check rules deploy/monitoring/alerts.yaml
promtool test rules test/monitoring/alerts_test.yaml
go test -tags prometheus ./test/monitoring -run 'TestOneOutageIsOnePage$' -count=1 -timeout 120s
echo "monitoring: all ok, $((SECONDS - began)) s"
