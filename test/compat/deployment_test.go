package compat

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/localcluster"
)

const adminToken = "the-admin-token-of-these-tests"

// deployment is what a user of a release has: a folder with the config files and the data of
// three nodes, n1 to n3. Any version can be started on it.
type deployment struct {
	t          *testing.T
	release    release
	dir        string
	port       int
	cluster    *nodetest.Cluster
	calledNode int // the node that calls go to
}

func newDeployment(t *testing.T, r release, port int) *deployment {
	plan := localcluster.NewPlan(t.TempDir(), port, 3)
	return &deployment{t: t, release: r, dir: plan.Dir, port: port, cluster: nodetest.NewCluster(t, plan, "")}
}

func (d *deployment) path(name string) string { return filepath.Join(d.dir, name) }

func (d *deployment) dataDir(n int) string { return d.path(fmt.Sprint("n", n)) }

func (d *deployment) url(n int) string { return nodetest.Endpoints(d.port)[n-1] }

func (d *deployment) peerAddress(n int) string { return nodetest.Address(d.port + 10*(n-1) + 1) }

func (d *deployment) writeFile(name, text string) {
	must(0, os.WriteFile(d.path(name), []byte(text), 0o600))(d.t)
}

// writeConfigs writes the config files for the newest release.
func (d *deployment) writeConfigs() *deployment {
	for n := 1; n <= 3; n++ {
		text := fmt.Sprintf("node-id = \"n%d\"\nhttp-addr = %q\npeer-addr = %q\ncluster = \"n1=%s,n2=%s,n3=%s\"\nsnapshot-threshold = 16\n",
			n, strings.TrimPrefix(d.url(n), "http://"), d.peerAddress(n), d.peerAddress(1), d.peerAddress(2), d.peerAddress(3))
		text += fmt.Sprintf("bootstrap-token-hash = \"%x\"\n", sha256.Sum256([]byte(adminToken)))
		text += "encryption-key-file = \"keys\"\narchive = \"archive\"\n"
		d.writeFile(fmt.Sprintf("n%d.toml", n), text)
	}
	d.addEncryptionKey()
	d.writeFile("token", adminToken+"\n")
	d.writeFile("gateway.toml", gatewayTOML)
	return d
}

// addEncryptionKey adds a line to the file of encryption keys.
func (d *deployment) addEncryptionKey() {
	keys, _ := os.ReadFile(d.path("keys")) // the first key makes the file
	d.writeFile("keys", string(keys)+mustRun(d.t, d.release.buildOnced(d.t), "encryption", "keygen"))
}

func (d *deployment) launchNode(program string, n int, flags ...string) *nodetest.Process {
	m := d.cluster.Members[n-1]
	m.Program = []string{"env", "CHAOS_CLOCK_FILE=" + d.path("clock"), program}
	m.Arguments = append([]string{"server", "--config", d.dataDir(n) + ".toml", "--data-dir", d.dataDir(n)}, flags...)
	return d.cluster.StartNode(n - 1)
}

func (d *deployment) startAndAwaitNodes(program string, nodes ...int) {
	for _, n := range nodes {
		d.launchNode(program, n)
	}
	for _, n := range nodes {
		d.awaitAndSelectNode(n)
	}
}

// awaitAndSelectNode waits until a node is ready and knows the admin, and sends calls to it.
func (d *deployment) awaitAndSelectNode(n int) {
	awaitStatusOK(d.t, d.cluster.Procs[n-1], d.url(n)+"/readyz")
	awaitStatusOK(d.t, d.cluster.Procs[n-1], d.url(n)+"/v1/namespaces")
	d.calledNode = n
}

func (d *deployment) killNodes() { d.cluster.Kill() }

func awaitStatusOK(t *testing.T, p *nodetest.Process, url string) {
	t.Helper()
	nodetest.Eventually(t, url+" responds with 200", func() bool {
		if !p.Running() {
			t.Fatalf("the process exited before %s responded with 200", url)
		}
		return sendRequest("GET", url, "", "Authorization", "Bearer "+adminToken).Status == 200
	})
}

// httpResponse has the parts of a response that tests compare. Status 0 means that there was none.
type httpResponse struct {
	Status         int
	Type, Location string
	Body           []byte
}

func (res httpResponse) String() string {
	return fmt.Sprintf("%d %q %q %q", res.Status, res.Type, res.Location, res.Body)
}

func sendRequest(method, url, body string, headers ...string) httpResponse {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	req.Close = true
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	res, err := (&http.Client{Timeout: time.Minute}).Do(req)
	if err != nil {
		return httpResponse{Body: []byte(err.Error())}
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body) // a part of it fails the comparison
	return httpResponse{res.StatusCode, res.Header.Get("Content-Type"), res.Header.Get("Location"), b}
}

type jsonObject = map[string]any

// callUntilDecided calls the API as the admin until the cluster decides.
func (d *deployment) callUntilDecided(method, path, body string) (got jsonObject) {
	d.t.Helper()
	var res httpResponse
	nodetest.Eventually(d.t, method+" "+path+" is decided", func() bool {
		res = sendRequest(method, d.url(d.calledNode)+"/v1/"+path, body, "Authorization", "Bearer "+adminToken)
		return res.Status != 0 && res.Status < 503 || strings.Contains(string(res.Body), "_held")
	})
	if len(res.Body) > 0 {
		must(0, json.Unmarshal(res.Body, &got))(d.t)
	}
	return got
}

// mustCall is callUntilDecided for a call that must succeed.
func (d *deployment) mustCall(method, path, body string) jsonObject {
	d.t.Helper()
	got := d.callUntilDecided(method, path, body)
	if got["code"] != nil {
		d.t.Fatalf("%s %s %s = %v, want success", method, path, body, got)
	}
	return got
}
