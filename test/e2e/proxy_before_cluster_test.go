package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

const nginxAroundPage = `daemon off; master_process off; pid nginx.pid; error_log stderr error;
events { worker_connections 1024; }
http {
  access_log off;
  client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
  %s
}
`

// nginxBeforeCluster is nginx with the settings of docs/limits.md.
type nginxBeforeCluster struct {
	t           *testing.T
	cluster     *nodetest.Cluster
	address     string
	connections atomic.Int64 // that nginx has opened to the nodes
}

// startNginxBeforeCluster puts the test's addresses and files into the settings. For its callers,
// nginx borrows the certificate of the first node.
func startNginxBeforeCluster(t *testing.T, c *nodetest.Cluster, settings string) *nginxBeforeCluster {
	n := &nginxBeforeCluster{t: t, cluster: c, address: nodetest.Address(nodetest.FreePorts(t, 1))}
	pairs := []string{
		"listen 4747", "listen " + n.address,
		"/etc/nginx/onced/ca.crt", c.CAFile,
		"/etc/nginx/onced/proxy", filepath.Join(c.Dir, "n1", "tls", "node"),
	}
	for i, member := range c.Members {
		pairs = append(pairs, fmt.Sprintf("10.0.0.%d:4747", i+1), n.countConnectionsTo(member.HTTP))
	}
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(settings, pairs[i]) { // nginx must get no address but the test's
			t.Fatalf("the settings no longer have %q", pairs[i])
		}
	}
	dir := t.TempDir()
	text := fmt.Appendf(nil, nginxAroundPage, strings.NewReplacer(pairs...).Replace(settings))
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	nginx := nodetest.StartProgram(t, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	nodetest.Eventually(t, "nginx listens", func() bool {
		if !nginx.Running() {
			t.Fatal("nginx has ended")
		}
		conn, err := net.Dial("tcp", n.address)
		return err == nil && conn.Close() == nil
	})
	return n
}

// countConnectionsTo returns an address that counts its connections, and passes them on to a node.
func (n *nginxBeforeCluster) countConnectionsTo(node string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { listener.Close() })
	pass := func(in net.Conn) {
		defer in.Close()
		out, err := net.Dial("tcp", node)
		if err != nil {
			return
		}
		go func() {
			defer out.Close()
			_, _ = io.Copy(out, in)
		}()
		_, _ = io.Copy(in, out)
	}
	go func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			n.connections.Add(1)
			go pass(in)
		}
	}()
	return listener.Addr().String()
}

// expect sends a request through nginx, and repeats it after a 503 or a failed connection, as a client does.
func (n *nginxBeforeCluster) expect(method, path, token, body string, wantStatus int, wantText string) {
	n.t.Helper()
	var status int
	var text []byte
	nodetest.Eventually(n.t, "a response to "+path, func() bool {
		req, err := http.NewRequestWithContext(n.t.Context(), method, "https://"+n.address+path, strings.NewReader(body))
		if err != nil {
			n.t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		res, err := n.cluster.Client.Do(req)
		if err != nil {
			n.t.Log(err)
			return false
		}
		defer res.Body.Close()
		status = res.StatusCode
		text, err = io.ReadAll(res.Body)
		return err == nil && status != http.StatusServiceUnavailable
	})
	if status != wantStatus || !strings.Contains(string(text), wantText) {
		n.t.Fatalf("%s %s: %d %s\nwant %d with %s", method, path, status, text, wantStatus, wantText)
	}
}

func TestNginxBeforeAClusterAsThePageSays(t *testing.T) {
	nodetest.NeedPrograms(t, "nginx")
	t.Parallel()
	settings := manual.Read(t, "../../docs/limits.md").Section("Behind a proxy").Blocks()[0].Text
	c := nodetest.StartCluster(t)
	const namespace, requests = "/v1/namespaces/default", 60
	connectionsOfRequests := func(n *nginxBeforeCluster) int64 {
		for range requests {
			n.expect("GET", namespace, c.Token, "", http.StatusOK, `"default"`)
		}
		return n.connections.Load()
	}

	n := startNginxBeforeCluster(t, c, settings)
	if got := connectionsOfRequests(n); got > requests/4 {
		t.Errorf("%d requests took %d connections", requests, got)
	}
	n.expect("POST", namespace+"/reserve", c.Token, `{"key":"orders:7","attemptId":"attempt-through-nginx"}`, http.StatusCreated, `"orders:7"`)
	n.expect("GET", namespace+"/records/orders%3A7", c.Token, "", http.StatusOK, `"orders:7"`)
	n.expect("POST", namespace+"/reserve", c.Token, strings.Repeat(" ", 1<<20+1), http.StatusRequestEntityTooLarge, "request_too_large")
	n.expect("GET", "/metrics", "", "", http.StatusUnauthorized, `"code"`)

	withoutKeepalive := regexp.MustCompile(`(?m)^ *keepalive.*$`).ReplaceAllString(settings, "")
	if got := connectionsOfRequests(startNginxBeforeCluster(t, c, withoutKeepalive)); got < requests {
		t.Errorf("without keepalive, %d requests took only %d connections", requests, got)
	}

	otherName := strings.Replace(settings, "proxy_ssl_name localhost", "proxy_ssl_name other.example", 1)
	startNginxBeforeCluster(t, c, otherName).expect("GET", namespace, c.Token, "", http.StatusBadGateway, "nginx")
}
