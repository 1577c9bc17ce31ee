//go:build linux && long

package hosts

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
)

const (
	nodeFile    = "/etc/onced/onced.toml"
	gatewayFile = "/etc/onced-gateway/gateway.toml"
)

func TestUnitsReportARefusedFile(t *testing.T) {
	s := deploySite(t, thisVersion)
	const refunds = "[[routes]]\npath = \"/refunds/*\"\n"

	s.do("a typing error at a node", func() { s.checkRefusedFile(s.nodes[0], "onced", nodeFile, "log-levl = 1", "did you mean: log-level") })
	s.do("a missing key file", func() {
		s.checkRefusedFile(s.nodes[1], "onced", nodeFile, `encryption-key-file = "none"`, "/etc/onced/none")
	})
	s.do("a typing error at the gateway", func() {
		s.checkGatewayServesBesideRefusedFile(refunds+`upstream-timout = "1s"`, "did you mean: upstream-timeout")
	})
	s.do("a route that only the cluster can refuse", func() {
		s.checkGatewayServesBesideRefusedFile(refunds+`caller = "none"`, "and this gateway by none")
	})
	s.do("a correct route", func() {
		s.gateway.asRoot(fmt.Sprintf("echo '%s' >>%s; cd /etc/onced-gateway; onced config validate --config %[2]s; systemctl reload onced-gateway", refunds, gatewayFile))
		for range 2 {
			if status, body := s.load.post("/refunds/1", "refund-0001"); status != http.StatusOK {
				t.Fatalf("a refund after the reload: got %d %s, want 200", status, body)
			}
		}
	})
	s.do("another key for that route", func() {
		s.checkGatewayServesBesideRefusedFile(`key-mode = "/mode"`, "key-mode changes")
		s.load.post("/refunds/1", "refund-0001")
	})
	s.do("no guard for that route", func() {
		s.checkGatewayServesBesideRefusedFile("methods = []", "requests pass unguarded")
	})
	s.do("a change that is meant", func() {
		s.gateway.asRoot(`cp ` + gatewayFile + ` first.toml; echo 'key = ["body:/id"]' >>` + gatewayFile + `; cp /usr/local/bin/onced .`)
		s.wantInstallRefused(s.gateway, "", "key changes", "--allow-route-changes")
		s.wantContains(s.gateway.asRoot("./onced install --allow-route-changes"), "accept this file, once")
		if status, body := s.load.post("/refunds/1", "refund-0002"); status != http.StatusBadRequest {
			t.Fatalf("a refund without the new key: got %d %s, want 400", status, body)
		}
		s.gateway.asRoot("cp first.toml " + gatewayFile + "; systemctl restart onced-gateway; systemctl show -P StatusText onced-gateway | grep 'key changes'")
	})
}

// checkGatewayServesBesideRefusedFile adds text to the gateway's file, kills the gateway, and then corrects the file.
func (s *site) checkGatewayServesBesideRefusedFile(text, why string) {
	s.t.Helper()
	h := s.gateway
	h.asRoot(fmt.Sprintf("cp %[1]s correct.toml; echo '%s' >>%[1]s", gatewayFile, text))
	if out, err := h.try("root", "systemctl reload onced-gateway"); err == nil {
		s.t.Fatalf("systemctl reload succeeded with %q in the file: %s", text, out)
	}

	h.markJournal()
	h.asRoot("systemctl kill -s KILL onced-gateway")
	h.awaitJournal("onced-gateway", "the start has refused the file")
	h.await("root", "curl -s 127.0.0.1:4781/metrics | grep -x 'onced_gateway_reload_refused 1'")
	h.await("root", fmt.Sprintf("systemctl status onced-gateway | grep -F 'is refused'; journalctl -u onced-gateway | grep -F '%s'", why))
	s.load.wantEachOrderPaidOnce()

	h.asRoot("cp correct.toml " + gatewayFile + "; systemctl reload onced-gateway; systemctl show -P StatusText onced-gateway | grep -x serving")
}

// checkRefusedFile adds text to a unit's file, and then corrects it.
func (s *site) checkRefusedFile(h *host, unit, file, text, why string) {
	s.t.Helper()
	h.asRoot(fmt.Sprintf("cp %[1]s correct.toml; echo '%s' >>%[1]s", file, text))

	// A unit that systemd is about to start again is "activating", and would reach its start limit.
	for _, c := range []struct{ verb, state string }{{"reload", "active"}, {"restart", "failed"}, {"start", "failed"}} {
		h.markJournal()
		if out, err := h.try("root", "systemctl "+c.verb+" "+unit); err == nil {
			s.t.Fatalf("systemctl %s %s succeeded with %q in the file: %s", c.verb, unit, text, out)
		}
		s.wantContains(h.asRoot("systemctl show -p ActiveState "+unit), "="+c.state+"\n")
		h.awaitJournal(unit, why)
	}

	h.asRoot(fmt.Sprintf("cp correct.toml %s; systemctl start %s; systemctl reload %[2]s", file, unit))
}

func TestUnitsStartWithoutWhatMayComeLater(t *testing.T) {
	s := deploySite(t, thisVersion)

	s.do("no cluster", func() {
		s.gateway.asRoot("systemctl stop onced-gateway")
		cutPower(s.nodes[1:]...)
		s.nodes[0].asRoot("systemctl restart onced")
		s.gateway.asRoot("systemctl start onced-gateway; systemctl reload onced-gateway")
		boot(s.nodes[1:]...)
	})
	s.do("a certificate that hangs", func() {
		s.nodes[0].asRoot("cd /etc/onced/tls; systemctl stop onced; mv ca.crt saved; mkfifo -m 644 ca.crt; systemctl start onced")
		s.nodes[0].await("root", "journalctl -u onced | grep 'the start waits for a file'")
		s.nodes[0].asRoot("cd /etc/onced/tls; { mv saved ca.crt; cat ca.crt; } >ca.crt")
	})
	s.do("no address", func() {
		s.gateway.asRoot("systemctl stop onced-gateway")
		s.gateway.outside("ip -n $name address flush dev eth0")
		s.gateway.asRoot("systemctl start onced-gateway; systemctl status onced-gateway | grep 'Status:.*does not have the address'")
		s.gateway.outside("ip -n $name address add $address/24 dev eth0")
	})
}

func TestUnitsAreTightAndTheirOptionalLinesWork(t *testing.T) {
	s := deploySite(t, thisVersion)
	for unit, h := range map[string]*host{"onced": s.nodes[0], "onced-gateway": s.gateway} {
		t.Log(h.asRoot("set -o pipefail; systemd-analyze security --threshold 25 " + unit + " | tail -n 1"))
	}

	s.do("a low port", func() {
		s.gateway.asRoot(`sed -i '1i admin-listen = "127.0.0.1:81"' ` + gatewayFile + "; systemctl restart onced-gateway")
		s.wantContains(s.gateway.asRoot("systemctl show -P StatusText onced-gateway"), "is refused", "127.0.0.1:81")
		s.gateway.asRoot(`sed -i s/^#Ambient/Ambient/ /etc/systemd/system/onced-gateway.service
			systemctl daemon-reload; systemctl restart onced-gateway; curl -f http://127.0.0.1:81/healthz`)
	})
	s.do("sealed keys", s.sealKeys)
	s.do("an archive in the private tmp", func() {
		s.turnOnArchive("/var/tmp/archive")
		s.awaitAsAdmin(`onced status | grep "/var/tmp/archive: that is in the unit's private copy"`)
	})
}

// sealKeys uses the host's key, because there is no TPM.
func (s *site) sealKeys() {
	s.asAdmin("onced encryption keygen >onced-cluster/encryption.keys")
	seal := manual.ReplaceExample(s.t, s.section("security/encryption.md", "Under systemd").FirstBlock("sh"), "key=tpm2", "key=host")
	for _, h := range s.nodes {
		h.asRoot(`cd /etc/systemd/system; mkdir -p onced.service.d
			{ echo '[Service]'; sed -n -E 's/^#(\w+=.*encryption.keys)/\1/p' onced.service; } >onced.service.d/override.conf
			systemctl daemon-reload`)
		s.asAdmin(manual.ReplaceExample(s.t, seal, "root@10.0.0.1", h.address+" sudo"))
	}

	s.follow("run/nodes.md", "Stop and restart")
	s.asAdmin("onced encryption activate --wait 1m")
	s.nodes[0].asRoot("systemctl reload onced")
}
