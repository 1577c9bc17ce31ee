//go:build linux

package e2e

import (
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"

	"github.com/onced/onced/internal/archive/target/targettest"
	"github.com/onced/onced/test/system/kubernetes/rig"
)

// startS3 starts an S3 server that pods can reach, and sets the variables of the page.
func startS3(o operatorShell) {
	server := targettest.StartS3(o)
	onLoopback, err := url.Parse(server.Endpoint)
	o.must(err)
	listener, err := net.Listen("tcp", rig.HostIP+":0")
	o.must(err)
	proxy := &http.Server{Handler: httputil.NewSingleHostReverseProxy(onLoopback)}
	go func() { _ = proxy.Serve(listener) }()
	o.Cleanup(func() { _ = proxy.Close() })

	o.env["ARCHIVE"] = strings.Replace(server.URL("payments"), onLoopback.Host, listener.Addr().String(), 1) + "&region=us-east-1"
	for _, variable := range server.Env() {
		name, value, _ := strings.Cut(variable, "=")
		o.env[name] = value
	}
}

// loseAllVolumesAndRestoreArchive turns the archive on and the backups off, and loses all six volumes.
func loseAllVolumesAndRestoreArchive(o operatorShell, s *shopClient) {
	startS3(o)
	s.forgetOrders()
	s.assertNoDowntime(o, func() { o.run(commandsFromManual(o, "Turn on the archive")...) })
	o.waitUntil("no node has scheduled backups", func() bool { return countPrometheusSeries("onced_backup_last_success_seconds") == 0 })
	o.waitUntil("all nodes archive", func() bool { return countPrometheusSeries("onced_archive_lag_seconds < 5") == 3 })
	// OncedBackupsGiveWay fires for three hours after an earlier step.
	for _, expr := range []string{
		`ALERTS{alertname=~".*Archive.*"}`,
		`ALERTS{alertname=~".*Backup.*",alertname!="OncedBackupsGiveWay"}`,
		`onced_warning{kind=~"(backups|archive|witness).*"}`,
	} {
		if n := countPrometheusSeries(expr); n != 0 {
			o.Errorf("with a working archive: %s has %d series, want 0", expr, n)
		}
	}
	o.run(`bin/onced backup verify "$ARCHIVE"`)

	s.runUnderTraffic(o, func() {
		o.run("kubectl -n onced delete pvc --wait=false backups-onced-0 backups-onced-1 backups-onced-2")
		emptyDataVolumesAndAwaitRestart(o, "onced-0", "onced-1", "onced-2")
		o.waitForOutput("kubectl -n onced logs onced-0", "onced backup restore")
		rebuildCluster(o, s, commandsFromManual(o, "Or restore from the archive")...)
	})
	s.assertRepeatsRunNothingTwice(o)

	// The server ends with this step.
	o.run("helm upgrade onced deploy/chart -n onced --reset-then-reuse-values --set archive.url=,settings.backup-every=1h", "deploy/rollout.sh onced")
}
