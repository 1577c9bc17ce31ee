package peers

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/onced/onced/internal/localcluster"
)

// diom is a cluster of three nodes of Svix Diom. Its idle nodes use a quarter of a core, so they
// are frozen outside their turns.
type diom struct {
	bin   string
	nodes []*localcluster.Process
	urls  []string
	token string
}

// diomConfig changes no default that a call depends on. The long election timeouts keep the leader
// while the nodes are frozen.
const diomConfig = `listen_address = %[1]q
admin_token = %[2]q
[persistent_db]
filename = "persistent"
path = %[3]q
[ephemeral_db]
filename = "ephemeral"
path = %[3]q
[cluster]
secret = %[2]q
listen_address = %[4]q
seed_nodes = [%[5]q]
auto_initialize = %[6]t
election_timeout_min_ms = 60000
election_timeout_max_ms = 90000
`

// findDiom returns the absolute path of the server. It refuses one whose commit is unknown.
func findDiom(bin string) (string, error) {
	path, err := exec.LookPath(bin)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err == nil {
		_, err = diomCommit(path)
	}
	if err != nil {
		return "", fmt.Errorf("%w. Give --diom the file target/release/diom-server of a clone of Diom", err)
	}
	return path, nil
}

// diomCommit returns the commit and the date of the clone that has the server. The server itself
// reports only a version, which many commits share.
func diomCommit(bin string) (string, error) {
	dir := filepath.Dir(bin)
	manifest, _ := commandOutput("git", "-C", dir, "show", "HEAD:server/Cargo.toml")
	if !strings.Contains(manifest, `name = "diom-server"`) {
		return "", fmt.Errorf("%s is in no clone of Diom, so its commit is not known", bin)
	}
	return commandOutput("git", "-C", dir, "log", "-1", "--abbrev=8", "--format=%h (%cs)")
}

// start starts one node after the other, because each joins those before it.
func (d *diom) start(ctx context.Context, dir string) error {
	port, err := localcluster.FreePorts(6)
	if err != nil {
		return err
	}
	d.token = "admin_" + rand.Text()
	for i := range 3 {
		name, api, peer := fmt.Sprintf("n%d", i+1), localcluster.Address(port+i), localcluster.Address(port+3+i)
		config := fmt.Appendf(nil, diomConfig, api, d.token, name+".data", peer, localcluster.Address(port+3), i == 0)
		if err := os.WriteFile(filepath.Join(dir, name+".toml"), config, 0o600); err != nil {
			return err
		}
		p, err := startProcess(dir, name, nil, d.bin, "--config-path", name+".toml", "server")
		if err != nil {
			return err
		}
		d.nodes, d.urls = append(d.nodes, p), append(d.urls, "http://"+api)
		if err := awaitReady(ctx, "Diom", d.nodes, d.tryOneOperation); err != nil {
			return err
		}
	}
	d.freeze()
	return nil
}

func (d *diom) tryOneOperation(ctx context.Context) error {
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	c := d.dial(leader)
	defer c.close()
	return c.guard(ctx, freshKey())
}

func (d *diom) stop() { localcluster.Stop(syscall.SIGKILL, d.nodes...) }

func (d *diom) pids() []int { return pidsOf(d.nodes) }

func (d *diom) info() systemInfo {
	commit, _ := diomCommit(d.bin)
	return systemInfo{nameDiom, commit, "three nodes, its defaults, with longer election timeouts"}
}

func (d *diom) freeze() { d.signal(syscall.SIGSTOP) }

// thaw also gives the nodes time for the timers that they have missed.
func (d *diom) thaw() {
	d.signal(syscall.SIGCONT)
	time.Sleep(50 * time.Millisecond)
}

func (d *diom) signal(s syscall.Signal) {
	for _, p := range d.nodes {
		_ = p.Cmd.Process.Signal(s) // the next call shows that a node has ended
	}
}

// leader returns the URL of the leader, once all nodes that were started have a vote.
func (d *diom) leader(ctx context.Context) (string, error) {
	for _, url := range d.urls {
		var status struct {
			State string `json:"this_node_state"`
			Nodes []struct {
				State string `json:"state"`
			} `json:"nodes"`
		}
		c := d.newConnection(url)
		err := c.call(ctx, http.MethodGet, "cluster-admin.status", nil, &status)
		c.http.CloseIdleConnections()
		if err != nil {
			return "", err
		}

		followers := 0
		for _, n := range status.Nodes {
			if n.State == "follower" {
				followers++
			}
		}
		if status.State == "leader" && followers == len(d.urls)-1 {
			return url, nil
		}
	}
	return "", errors.New("no node leads all others")
}

// connect gives each caller a connection to the leader.
func (d *diom) connect(ctx context.Context, j callerJob) (callers, error) {
	leader, err := d.leader(ctx)
	if err != nil {
		return nil, err
	}
	return connectGoroutines(ctx, j, true, func() (systemClient, error) { return d.dial(leader), nil })
}

func (d *diom) dial(url string) systemClient {
	c := d.newConnection(url)
	return systemClient{guard: c.guard, replay: c.replay, close: c.http.CloseIdleConnections}
}

// diomConnection calls one node with MessagePack over HTTP/1.1, as Diom's Go library does.
type diomConnection struct {
	http       *http.Client
	url, token string
}

var messagePack = &codec.MsgpackHandle{WriteExt: true}

func (d *diom) newConnection(url string) diomConnection {
	return diomConnection{&http.Client{Transport: &http.Transport{}}, url, d.token}
}

type diomStarted struct {
	Status string `json:"status"`
	Data   struct {
		Response []byte `json:"response"`
	} `json:"data"`
}

func (c diomConnection) start(ctx context.Context, key string) (got diomStarted, err error) {
	err = c.call(ctx, http.MethodPost, "idempotency.start", map[string]any{"key": key, "lock_period_ms": 30_000}, &got)
	return got, err
}

func (c diomConnection) guard(ctx context.Context, key string) error {
	got, err := c.start(ctx, key)
	if err := checkResponse(err, got.Status == "started"); err != nil {
		return err
	}
	complete := map[string]any{"key": key, "response": []byte(responseTo(key)), "ttl_ms": ttl.Milliseconds()}
	return c.call(ctx, http.MethodPost, "idempotency.complete", complete, &struct{}{})
}

func (c diomConnection) replay(ctx context.Context, key string) error {
	got, err := c.start(ctx, key)
	return checkResponse(err, got.Status == "completed" && string(got.Data.Response) == responseTo(key))
}

func (c diomConnection) call(ctx context.Context, method, operation string, in, out any) error {
	var body []byte
	if in != nil {
		if err := codec.NewEncoderBytes(&body, messagePack).Encode(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, c.url+"/api/v1."+operation, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = http.Header{
		"Authorization": {"Bearer " + c.token},
		"Content-Type":  {"application/msgpack"},
		"Accept":        {"application/msgpack"},
	}
	res, err := c.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(res.Body); err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %d: %q", operation, res.StatusCode, body)
	}
	return codec.NewDecoderBytes(body, messagePack).Decode(out)
}
