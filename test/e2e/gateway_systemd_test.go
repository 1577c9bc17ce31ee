package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// notifiedGateway is a gateway with the two sockets that its systemd unit gives it.
type notifiedGateway struct {
	t                                   *testing.T
	config, reloadSocket, endpoint, url string
	systemd                             net.PacketConn
}

func newNotifiedGateway(t *testing.T, endpoint string) *notifiedGateway {
	dir, err := os.MkdirTemp("", "onced") // the name of a test is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	g := &notifiedGateway{t: t, config: filepath.Join(dir, "gateway.toml"), reloadSocket: filepath.Join(dir, "reload"), endpoint: endpoint}
	if g.systemd, err = net.ListenPacket("unixgram", filepath.Join(dir, "notify")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.systemd.Close() })
	return g
}

func (g *notifiedGateway) writeConfig(text string) {
	if err := os.WriteFile(g.config, []byte(text), 0o600); err != nil {
		g.t.Fatal(err)
	}
}

func (g *notifiedGateway) startInUnit(args ...string) *nodetest.Process {
	return nodetest.StartProgram(g.t, "env", append([]string{
		"NOTIFY_SOCKET=" + g.systemd.LocalAddr().String(), "ONCED_RELOAD_SOCKET=" + g.reloadSocket, nodetest.BuildOnced(g.t),
	}, args...)...)
}

func (g *notifiedGateway) start(flags ...string) *nodetest.Process {
	base := nodetest.FreePorts(g.t, 3)
	g.url = "http://" + nodetest.Address(base)
	return g.startInUnit(append([]string{
		"gateway", "--config", g.config, "--endpoints", g.endpoint, "--namespace", "default",
		"--listen", nodetest.Address(base), "--admin-listen", nodetest.Address(base + 1), "--upstream", "http://" + nodetest.Address(base+2),
	}, flags...)...)
}

func (g *notifiedGateway) nextNotification() string {
	g.t.Helper()
	message := make([]byte, 4096)
	_ = g.systemd.SetReadDeadline(time.Now().Add(nodetest.WaitLimit))
	n, _, err := g.systemd.ReadFrom(message)
	if err != nil {
		g.t.Fatal("systemd got no notification:", err)
	}
	return string(message[:n])
}

func (g *notifiedGateway) wantExit(p *nodetest.Process, code int, says string) {
	g.t.Helper()
	if got, said := p.WaitForExit(), p.Stdout.String()+p.Stderr.String(); got != code || !strings.Contains(said, says) {
		g.t.Fatalf("exit code %d with %q, want %d with %q", got, said, code, says)
	}
}

func TestConfigReloadReportsTheResponseOfTheRunningGateway(t *testing.T) {
	t.Parallel()
	g := newNotifiedGateway(t, nodetest.Endpoints(nodetest.StartDevCluster(t))[0])
	g.writeConfig("[[routes]]\npath = '/a'")
	killed := g.start()
	killed.WaitForLine("gateway on")
	g.wantExit(g.start(), 78, "--reload-socket")
	killed.Kill()
	g.wantExit(g.startInUnit("config", "reload"), 3, "no gateway responds")
	g.start().WaitForLine("gateway on")

	const both = "[[routes]]\npath = '/a'\n[[routes]]\npath = '/b'"
	const guarded, noRoute = http.StatusBadRequest, http.StatusNotFound
	for _, c := range []struct {
		text, says   string
		code, status int
	}{
		{"[[routes]]\npath = '/b'", "route /a: requests that it guarded", 78, noRoute},
		{both + "\nupstream-timout = '1s'", "did you mean: upstream-timeout", 78, noRoute},
		{both + "\nnamespace = 'nowhere'", "onced ns set nowhere", 78, noRoute},
		{"", "has no settings any more", 78, noRoute},
		{both, "reloaded: /a", 0, guarded},
		{"drain-delay = '3s'\n" + both, "only at a restart", 0, guarded},
	} {
		g.writeConfig(c.text)
		g.wantExit(g.startInUnit("config", "reload"), c.code, c.says)
		response, err := http.Post(g.url+"/b", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != c.status {
			t.Errorf("POST /b without a key, after a reload of %q: status = %d, want %d", c.text, response.StatusCode, c.status)
		}
	}

	makeFileHang(t, g.config)
	g.wantExit(g.startInUnit("config", "reload", "--timeout", "100ms"), 3, "has not finished the reload")
}

func TestAKilledGatewayServesItsAcceptedFileAndTellsSystemd(t *testing.T) {
	t.Parallel()
	g := newNotifiedGateway(t, nodetest.Endpoints(nodetest.StartDevCluster(t))[0])
	wantStatus := func(prefix string) {
		t.Helper()
		if got := g.nextNotification(); !strings.HasPrefix(got+"\n", "READY=1\nSTATUS="+prefix) {
			t.Fatalf("the gateway has sent %q to systemd, want the status %q", got, prefix)
		}
	}
	const refused = "serving an earlier file, because the present one is refused: retries of earlier requests could run again: route /a"
	state := filepath.Join(t.TempDir(), "state")

	g.writeConfig("[[routes]]\npath = '/a'")
	killed := g.start("--state-dir", state)
	wantStatus("serving\n")
	nodetest.Eventually(t, "the file is accepted", func() bool { return strings.Contains(killed.Stderr.String(), "the file is accepted") })
	g.writeConfig("[[routes]]\npath = '/b'")
	g.wantExit(g.startInUnit("config", "reload"), 78, "--allow-route-changes=")
	wantStatus(refused)

	killed.Kill()
	g.start("--state-dir", state).WaitForLine(": /a -> ")
	wantStatus(refused)
	g.writeConfig("[[routes]]\npath = '/a'\n[[routes]]\npath = '/b'")
	g.wantExit(g.startInUnit("config", "reload"), 0, "/b -> ")
	wantStatus("serving\n")
}

func TestARefusedGatewayDoesNotReportItsStartToSystemd(t *testing.T) {
	t.Parallel()
	g := newNotifiedGateway(t, nodetest.Endpoints(nodetest.StartDevCluster(t))[0])
	for text, says := range map[string]string{"namspace = 'a'": "unknown key", "[[routes]]\nnamespace = 'nowhere'": "onced ns set nowhere", "tls-dir = 'missing'": "--tls-dir"} {
		g.writeConfig(text)
		g.wantExit(g.start(), 78, says)
	}

	_, _ = g.systemd.WriteTo([]byte("end"), g.systemd.LocalAddr())
	if got := g.nextNotification(); got != "end" {
		t.Errorf("a refused gateway has sent %q to systemd, want nothing", got)
	}
}

func TestAGatewayDoesNotKeepSystemdWaiting(t *testing.T) {
	t.Parallel()
	for _, missing := range []string{"cluster", "settings", "token"} {
		t.Run(missing, func(t *testing.T) {
			t.Parallel()
			g := newNotifiedGateway(t, "http://"+nodetest.Address(nodetest.FreePorts(t, 1)))
			g.writeConfig("")
			switch missing {
			case "settings":
				makeFileHang(t, g.config)
			case "token":
				g.writeConfig(fmt.Sprintf("token-file = %q", g.config+".token"))
				makeFileHang(t, g.config+".token")
			}

			g.start()
			if got := g.nextNotification(); !strings.HasPrefix(got, "READY=1\n") {
				t.Errorf("the gateway has sent %q to systemd, want READY=1", got)
			}
		})
	}
}
