package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startHTTPUpgradeUpstream returns a service that accepts every upgrade except the one to "later". It
// then serves everything that it reads from the connection as requests, and each of
// them takes effect.
func startHTTPUpgradeUpstream(t *testing.T) (*tcpUpstream, string) {
	u := &tcpUpstream{}
	return u, u.start(t, func(conn net.Conn) {
		r := bufio.NewReader(conn)
		for asked := false; ; {
			req, err := http.ReadRequest(r)
			if err != nil {
				return
			}
			_, _ = io.Copy(io.Discard, req.Body)
			if key := req.Header.Get("Idempotency-Key"); key != "" {
				u.recordEffect(key)
				if asked {
					t.Errorf("%s came over a connection that somebody had asked to upgrade", key)
				}
			}
			up := req.Header.Get("Upgrade")
			if asked = up == "later"; up != "" && !asked {
				fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", up)
				continue
			}
			fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		}
	})
}

// postOverUpgradedConnection asks for an upgrade, and sends a guarded request over the resulting
// connection.
func (gw *testGateway) postOverUpgradedConnection(protocol, key string) (status int) {
	gw.t.Helper()
	conn, err := net.Dial("tcp", gw.server.Listener.Addr().String())
	if err != nil {
		gw.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(nodetest.WaitLimit))
	r := bufio.NewReader(conn)
	fmt.Fprintf(conn, "GET /x HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: %s\r\nHTTP2-Settings: AAAA\r\n\r\n", protocol)
	res, err := http.ReadResponse(r, nil)
	if err != nil {
		gw.t.Fatal(err)
	}
	if res.StatusCode == http.StatusOK {
		_, _ = io.Copy(io.Discard, res.Body)
	}
	fmt.Fprintf(conn, "POST /x HTTP/1.1\r\nHost: a\r\nIdempotency-Key: %s\r\nContent-Length: 0\r\n\r\n", key)
	_, _ = http.ReadResponse(r, nil)
	return res.StatusCode
}

// An unguarded request cannot open a way around the guard. When it could, a key took
// effect twice.
func TestUpgrade_OpensNoTunnelAroundTheGuard(t *testing.T) {
	t.Parallel()
	u, upstream := startHTTPUpgradeUpstream(t)
	gw := startProxy(t, upstream, gateway.Rule{})
	allowing := startProxy(t, upstream, gateway.Rule{Upgrade: true})

	for i, c := range []struct {
		gw       *testGateway
		protocol string
		status   int
	}{
		{gw, "websocket", 200},
		{gw, "h2c", 200},
		{allowing, "h2c", 200},
		{allowing, "websocket, HTTP/2.0", 200},
		{allowing, "TLS/1.0", 200},
		{allowing, "websocket", 101},
	} {
		key := fmt.Sprintf("order-%04d", i)
		if c.status != 101 {
			c.gw.assertStatusAndCode(c.gw.post("/x", key, ""), 200, "")
		}
		if status := c.gw.postOverUpgradedConnection(c.protocol, key); status != c.status {
			t.Errorf("upgrade to %s: status = %d, want %d", c.protocol, status, c.status)
		}
		if n := u.effectCount(key); n != 1 {
			t.Errorf("upgrade to %s: %s took effect %d times, want once", c.protocol, key, n)
		}
	}

	// A guarded request never shares a connection with an upgrade, not even with a
	// refused one.
	allowing.assertStatusAndCode(allowing.send("GET", "/x", "", "", "Connection", "Upgrade", "Upgrade", "later"), 200, "")
	allowing.assertStatusAndCode(allowing.post("/x", "order-0100", ""), 200, "")
}

// A middleware leaves the protocols of a handler alone, except HTTP.
func TestUpgrade_MiddlewarePassesWebSocketButNotH2C(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Upgrade"))
	}, gateway.Rule{Path: "/pay"})
	for _, path := range []string{"/pay", "/x"} {
		for protocol, want := range map[string]string{"websocket": "websocket", "h2c": "", "h2c, websocket": ""} {
			resp := gw.assertStatusAndCode(gw.send("GET", path, "", "", "Connection", "Upgrade", "Upgrade", protocol), 200, "")
			if strings.TrimSpace(string(resp.body)) != want {
				t.Errorf("upgrade to %s: the handler got Upgrade: %q, want %q", protocol, resp.body, want)
			}
		}
	}
}

func TestUpgrade_BlockedWebSocketLogsTheSettingThatAllowsIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		guard    guardStarter
		rule     gateway.Rule
		protocol string
		warns    int
	}{
		{proxyStarter(t), gateway.Rule{}, "websocket", 1},
		{proxyStarter(t), gateway.Rule{}, "h2c", 0}, // no setting allows it
		{proxyStarter(t), gateway.Rule{Upgrade: true}, "websocket", 0},
		{proxyStarter(t), gateway.Rule{Mode: gateway.Observe}, "websocket", 0},
		{middlewareStarter(t), gateway.Rule{}, "websocket", 0},
	} {
		var shop countingService
		gw, log := c.guard(startCluster(t), shop.serveReceipt, c.rule)
		for _, path := range []string{"/live", "/chat"} {
			gw.assertStatusAndCode(gw.send("GET", path, "", "", "Connection", "Upgrade", "Upgrade", c.protocol), 200, "")
		}
		log.assertTimesLogged(t, c.warns, "upgrade = true")
	}
}
