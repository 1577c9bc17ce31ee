package peers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/onced/onced/internal/localcluster"
)

// proxy is a reverse proxy in front of a service that runs in this process.
type proxy struct {
	guards  bool // it replays, and does not pass every request on
	service *httptest.Server
	address string
	process *localcluster.Process

	runs, wantRuns atomic.Int64 // of the service, and the requests that had to reach it
	anyCallFailed  bool
}

// maxEchoBytes keeps the response to a large document small, so that the request is measured.
const maxEchoBytes = 200

// startService starts the service, and chooses the proxy's address.
func (p *proxy) startService() error {
	p.service = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.runs.Add(1)
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body[:min(len(body), maxEchoBytes)])
	}))
	port, err := localcluster.FreePorts(1)
	p.address = localcluster.Address(port)
	return err
}

// launch starts the proxy, and waits until it listens.
func (p *proxy) launch(ctx context.Context, dir, path string, args ...string) (err error) {
	if p.process, err = startProcess(dir, "proxy", nil, path, args...); err != nil {
		return err
	}
	return awaitReady(ctx, path, []*localcluster.Process{p.process},
		func(context.Context) error { return checkListening(p.address) })
}

func (p *proxy) stop() {
	if p.process != nil {
		localcluster.Stop(syscall.SIGTERM, p.process)
	}
	if p.service != nil {
		p.service.Close()
	}
}

func (p *proxy) pids() []int { return []int{p.process.Pid()} }

// connect gives each caller a connection.
func (p *proxy) connect(ctx context.Context, j callerJob) (callers, error) {
	connected, err := connectGoroutines(ctx, j, true, func() (systemClient, error) {
		c := &http.Client{Transport: &http.Transport{}}
		post := func(replayed bool) func(context.Context, string) error {
			return func(ctx context.Context, key string) error {
				if !replayed {
					p.wantRuns.Add(1)
				}
				return p.post(ctx, c, key, j.work.document(), replayed)
			}
		}
		return systemClient{guard: post(false), replay: post(p.guards), close: c.CloseIdleConnections}, nil
	})
	if err != nil {
		return nil, err
	}
	connected.checkEffects = p.checkRuns
	return connected, nil
}

// checkRuns compares the runs of the service with the requests that had to reach it.
func (p *proxy) checkRuns(anyCallFailed bool) error {
	p.anyCallFailed = p.anyCallFailed || anyCallFailed
	if runs, due := p.runs.Load(), p.wantRuns.Load(); runs > due || runs < due && !p.anyCallFailed {
		return fmt.Errorf("%w: the service ran %d times for %d first requests", errWrongResponse, runs, due)
	}
	return nil
}

// post sends a text that only this key has, and checks its echo. With a document, the body is an array of both.
func (p *proxy) post(ctx context.Context, c *http.Client, key, document string, replayed bool) error {
	want := strconv.Quote(responseTo(key))
	body := want
	if document != "" {
		want = "[" + want + ","
		body = want + document + "]"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.address+"/orders", strings.NewReader(body))
	if err != nil {
		return err
	}
	req.GetBody = nil // or net/http may send a request with this header again
	req.Header.Set("Idempotency-Key", key)
	req.Header.Set("Content-Type", "application/json")
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	echoed := string(got) == body || document != "" && bytes.HasPrefix(got, []byte(want)) // Express writes its own JSON
	return checkResponse(err, echoed && (res.Header.Get("Idempotent-Replayed") == "true") == replayed)
}

// gateway is onced gateway. Its processor time does not include the cluster's.
type gateway struct {
	proxy
	bin     string
	cluster *onced
}

func (g *gateway) start(ctx context.Context, dir string) error {
	g.guards = true
	urls, err := g.cluster.endpoints(ctx)
	if err != nil {
		return err
	}
	if err := g.startService(); err != nil {
		return err
	}
	return g.launch(ctx, dir, g.bin, "gateway", "--listen", g.address, "--admin-listen", "127.0.0.1:0",
		"--namespace", "default", "--upstream", g.service.URL, "--endpoints", strings.Join(urls, ","), "--drain-delay", "0s")
}

func (g *gateway) info() systemInfo {
	said, _ := commandOutput(g.bin, "version")
	return systemInfo{nameGateway, parseVersion(said, "onced "), "`onced gateway`, its defaults"}
}

// nginx only passes requests on, which is the least that a gateway must do.
type nginx struct{ proxy }

const nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events { worker_connections 1024; }
http {
	access_log off;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	keepalive_requests 100000000;
	upstream service {
		server %s;
		keepalive 256;
		keepalive_requests 100000000;
	}
	server {
		listen %s;
		location / {
			proxy_pass http://service;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
		}
	}
}
`

// nginxBin also looks where Debian puts it, which is not in the PATH of most users.
func nginxBin() string {
	if path, err := exec.LookPath("nginx"); err == nil {
		return path
	}
	return "/usr/sbin/nginx"
}

func (n *nginx) start(ctx context.Context, dir string) error {
	if err := n.startService(); err != nil {
		return err
	}
	config := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(config, fmt.Appendf(nil, nginxConfig, n.service.Listener.Addr(), n.address), 0o644); err != nil {
		return err
	}
	return n.launch(ctx, dir, nginxBin(), "-p", dir, "-c", config, "-e", "stderr")
}

func (n *nginx) info() systemInfo {
	said, _ := exec.Command(nginxBin(), "-v").CombinedOutput()
	return systemInfo{
		nameNginx, parseVersion(string(said), "nginx/"),
		"one process, kept connections on both sides, no access log",
	}
}
