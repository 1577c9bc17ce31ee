package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

const limitsPage = "../../docs/reference/limits.md"

const nginxConfigTemplate = `daemon off; %s; pid nginx.pid; error_log stderr error;
events { worker_connections 1024; }
http {
  access_log off;
  client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
  %s
}
`

// proxyBeforeCluster is nginx or HAProxy with the settings of docs/reference/limits.md, and the test's addresses
// and files. For its callers, it borrows the certificate of the first node.
type proxyBeforeCluster struct {
	t           *testing.T
	cluster     *nodetest.Cluster
	dir         string
	address     string
	nodes       []string     // the addresses that the proxy calls
	connections atomic.Int64 // that the proxy has opened to the nodes
}

func newProxyBeforeCluster(t *testing.T, c *nodetest.Cluster) *proxyBeforeCluster {
	p := &proxyBeforeCluster{t: t, cluster: c, dir: t.TempDir(), address: nodetest.Address(nodetest.FreePorts(t, 1))}
	for _, member := range c.Members {
		p.nodes = append(p.nodes, p.startConnectionCountingRelay(member.HTTP))
	}
	return p
}

func (p *proxyBeforeCluster) certificateFile(extension string) string {
	return filepath.Join(p.cluster.Dir, "n1", "tls", "node"+extension)
}

func (p *proxyBeforeCluster) startNginx(settings string) {
	p.startNginxWithProcessDirective(settings, "master_process off")
}

func (p *proxyBeforeCluster) startNginxWithProcessDirective(settings, processes string) {
	settings = manual.ReplaceExample(p.t, settings, "listen 4747", "listen "+p.address+" reuseport") // spreads callers over the workers
	settings = manual.ReplaceExample(p.t, settings, "/etc/nginx/onced/ca.crt", p.cluster.CAFile)
	settings = manual.ReplaceExample(p.t, settings, "/etc/nginx/onced/proxy", p.certificateFile(""))
	p.startProgram(fmt.Sprintf(nginxConfigTemplate, processes, settings), "nginx", "-p", p.dir, "-e", "stderr", "-c")
}

func (p *proxyBeforeCluster) startHAProxy(settings string) {
	settings = manual.ReplaceExample(p.t, settings, "bind :4747", "bind "+p.address)
	settings = manual.ReplaceExample(p.t, settings, "/etc/haproxy/onced/ca.crt", p.cluster.CAFile)
	settings = manual.ReplaceExample(p.t, settings, "/etc/haproxy/onced/proxy.pem", p.certificateFile(".crt"))

	const global = "global\n maxconn 200\n nbthread 2\n ssl-load-extra-del-ext\n" // finds node.key beside node.crt
	p.startProgram(global+settings, "haproxy", "-db", "-f")
}

// startProgram adds the file with the settings to the arguments.
func (p *proxyBeforeCluster) startProgram(settings, program string, args ...string) {
	for i, node := range p.nodes {
		settings = manual.ReplaceExample(p.t, settings, fmt.Sprintf("10.0.0.%d:4747", i+1), node)
	}
	file := filepath.Join(p.dir, "proxy.conf")
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		p.t.Fatal(err)
	}

	process := nodetest.StartProgram(p.t, program, append(args, file)...)
	p.t.Cleanup(func() { // a kill would leave nginx's workers running
		process.Signal(syscall.SIGTERM)
		process.WaitForExit()
	})
	nodetest.Eventually(p.t, program+" listens", func() bool {
		if !process.Running() {
			p.t.Fatalf("%s exited before it listened", program)
		}
		conn, err := net.Dial("tcp", p.address)
		return err == nil && conn.Close() == nil
	})
}

// startConnectionCountingRelay returns an address that counts its connections, and passes them on to a node.
func (p *proxyBeforeCluster) startConnectionCountingRelay(node string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { listener.Close() })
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
			p.connections.Add(1)
			go pass(in)
		}
	}()
	return listener.Addr().String()
}

// expectResponse sends a request through the proxy, and repeats it after a 503 or a failed connection, as a client does.
func (p *proxyBeforeCluster) expectResponse(method, path, token, body string, wantStatus int, wantText string) {
	p.t.Helper()
	var status int
	var text []byte
	nodetest.Eventually(p.t, "a response to "+path, func() bool {
		req, err := http.NewRequestWithContext(p.t.Context(), method, "https://"+p.address+path, strings.NewReader(body))
		if err != nil {
			p.t.Fatal(err)
		}
		req.Host = proxyHostName
		req.Header.Set("Content-Type", "application/json")
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
		res, err := p.cluster.Client.Do(req)
		if err != nil {
			p.t.Log(err)
			return false
		}
		defer res.Body.Close()
		status = res.StatusCode
		text, err = io.ReadAll(res.Body)
		return err == nil && status != http.StatusServiceUnavailable
	})
	if status != wantStatus || !strings.Contains(string(text), wantText) {
		p.t.Fatalf("%s %s: %d %s\nwant %d with %s", method, path, status, text, wantStatus, wantText)
	}
}

const (
	proxiedNamespace = "/v1/namespaces/default"
	proxiedRequests  = 60
	proxyHostName    = "onced.internal" // which no node has in its certificate
)

func (p *proxyBeforeCluster) countConnectionsOfRequests() int64 {
	for range proxiedRequests {
		p.expectResponse("GET", proxiedNamespace, p.cluster.Token, "", http.StatusOK, `"default"`)
	}
	return p.connections.Load()
}

func (p *proxyBeforeCluster) expectCallsToPass(prefix string) {
	token, reserve := p.cluster.Token, proxiedNamespace+"/reserve"
	p.expectResponse("POST", reserve, token, `{"key":"`+prefix+`:7","attemptId":"attempt-through-proxy"}`, http.StatusCreated, prefix+":7")
	p.expectResponse("GET", proxiedNamespace+"/records/"+prefix+"%3A7", token, "", http.StatusOK, prefix+":7")
	p.expectResponse("GET", "/metrics", "", "", http.StatusUnauthorized, `"code"`)
}

// useMockNodes puts mocks in the place of the nodes. serve gets the index of the one that is called.
func (p *proxyBeforeCluster) useMockNodes(serve func(node int, w http.ResponseWriter, r *http.Request)) (mocks []*httptest.Server) {
	certificate, err := tls.LoadX509KeyPair(p.certificateFile(".crt"), p.certificateFile(".key"))
	if err != nil {
		p.t.Fatal(err)
	}
	for i := range p.nodes {
		mock := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(i, w, r) }))
		mock.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}}
		mock.StartTLS()
		p.t.Cleanup(mock.Close)
		p.nodes[i] = mock.Listener.Addr().String()
		mocks = append(mocks, mock)
	}
	return mocks
}

// expectHungNodeToBeAvoided starts the proxy before three mock nodes, of which one responds only to
// health checks. Each request has a new connection, and is sent when the one before has ended or is stuck.
func (p *proxyBeforeCluster) expectHungNodeToBeAvoided(start func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()

	outcomes := make(chan string, 2*proxiedRequests)
	p.useMockNodes(func(node int, _ http.ResponseWriter, r *http.Request) {
		if node == 0 && r.URL.Path == proxiedNamespace {
			outcomes <- "stuck"
			<-ctx.Done()
		}
	})
	start()

	counts := map[string]int{}
	for range proxiedRequests {
		go func() { outcomes <- p.getOnNewConnection(ctx) }()
		counts[nodetest.Receive(p.t, outcomes)]++
	}
	const mostStuck = 3 // more than one, because a worker may still count a call whose response has arrived
	if counts["stuck"] == 0 || counts["200 OK"] < proxiedRequests-mostStuck {
		p.t.Errorf("the requests are %v, want 1 to %d stuck, and 200 for the others", counts, mostStuck)
	}
}

// getOnNewConnection returns the status or the error of one request.
func (p *proxyBeforeCluster) getOnNewConnection(ctx context.Context) string {
	req, _ := http.NewRequestWithContext(ctx, "GET", "https://"+p.address+proxiedNamespace, nil)
	req.Close, req.Host = true, proxyHostName
	res, err := p.cluster.Client.Transport.RoundTrip(req)
	if err != nil {
		return err.Error()
	}
	res.Body.Close()
	return res.Status
}

func TestDocumentedNginxAndHAProxySettingsWork(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t)
	t.Run("nginx", func(t *testing.T) { checkNginxSettings(t, c) })
	t.Run("HAProxy", func(t *testing.T) { checkHAProxySettings(t, c) })
}

func checkNginxSettings(t *testing.T, c *nodetest.Cluster) {
	nodetest.NeedPrograms(t, "nginx")
	settings := manual.Read(t, limitsPage).Section("nginx").Blocks()[0].Text

	p := newProxyBeforeCluster(t, c)
	p.startNginx(settings)
	if got := p.countConnectionsOfRequests(); got > proxiedRequests/4 {
		t.Errorf("%d requests took %d connections, want at most a quarter", proxiedRequests, got)
	}
	p.expectCallsToPass("orders")
	p.expectResponse("POST", proxiedNamespace+"/reserve", c.Token, strings.Repeat(" ", 3<<19+1), http.StatusRequestEntityTooLarge, "request_too_large")

	p = newProxyBeforeCluster(t, c)
	p.startNginx(regexp.MustCompile(`(?m)^ *keepalive.*$`).ReplaceAllString(settings, ""))
	if got := p.countConnectionsOfRequests(); got < proxiedRequests {
		t.Errorf("without keepalive, %d requests took %d connections, want one each", proxiedRequests, got)
	}

	p = newProxyBeforeCluster(t, c)
	p.startNginx(manual.ReplaceExample(t, settings, "proxy_ssl_name localhost", "proxy_ssl_name other.example"))
	p.expectResponse("GET", proxiedNamespace, c.Token, "", http.StatusBadGateway, "nginx")

	p = newProxyBeforeCluster(t, c)
	p.expectHungNodeToBeAvoided(func() { p.startNginxWithProcessDirective(settings, "worker_processes 6") })
}

func checkHAProxySettings(t *testing.T, c *nodetest.Cluster) {
	nodetest.NeedPrograms(t, "haproxy")
	settings := manual.Read(t, limitsPage).Section("HAProxy").Blocks()[0].Text

	p := newProxyBeforeCluster(t, c)
	p.startHAProxy(settings)
	p.expectCallsToPass("refunds")

	p = newProxyBeforeCluster(t, c)
	p.expectHungNodeToBeAvoided(func() { p.startHAProxy(settings) })

	// A shorter interval would save seconds, but it is also the checks' timeout, which a busy machine then misses.
	newProxyBeforeCluster(t, c).expectHAProxyToPreferReadyNodes(settings)
	newProxyBeforeCluster(t, c).expectHAProxyToMoveOnlyUnsentRequests(
		manual.ReplaceExample(t, settings, "default-server check", "default-server check inter 1h"))
}

func (p *proxyBeforeCluster) expectHAProxyToPreferReadyNodes(settings string) {
	const ready, cutOff, broken = http.StatusOK, http.StatusAccepted, http.StatusInternalServerError // each is the status of a call
	var saidNotReady atomic.Bool
	var states atomic.Value
	states.Store([3]int{cutOff, ready, ready})
	p.useMockNodes(func(node int, w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == proxiedNamespace && r.TLS.ServerName != "localhost" {
			p.t.Errorf("SNI = %q, want localhost: from 3.3 on, HAProxy's default is the caller's Host", r.TLS.ServerName)
		}
		status := states.Load().([3]int)[node]
		if r.URL.Path == "/readyz" && status != ready {
			status = http.StatusServiceUnavailable
			saidNotReady.Store(true)
		}
		w.WriteHeader(status)
	})
	allRequestsGet := func(status string) func() bool {
		return func() bool {
			for range 3 * len(p.nodes) {
				if p.getOnNewConnection(p.t.Context()) != status {
					return false
				}
			}
			return true
		}
	}

	p.startHAProxy(settings)
	nodetest.Eventually(p.t, "HAProxy checks readiness", saidNotReady.Load)
	nodetest.Eventually(p.t, "only ready nodes get requests", allRequestsGet("200 OK"))

	states.Store([3]int{cutOff, broken, broken})
	nodetest.Eventually(p.t, "without a quorum, the live node gets all requests", allRequestsGet("202 Accepted"))
}

// One node refuses connections before a health check notices. The others fail each request that they get.
func (p *proxyBeforeCluster) expectHAProxyToMoveOnlyUnsentRequests(settings string) {
	var arrived atomic.Int64
	mocks := p.useMockNodes(func(_ int, w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != proxiedNamespace: // a health check
		case arrived.Add(1)%2 == 0:
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	p.startHAProxy(settings)
	mocks[2].Close()

	for sent := int64(1); sent <= 9; sent++ {
		outcome := p.getOnNewConnection(p.t.Context())
		if got := arrived.Load(); got != sent {
			p.t.Fatalf("%d requests arrived %d times, want once each; the last got %s", sent, got, outcome)
		}
	}
}
