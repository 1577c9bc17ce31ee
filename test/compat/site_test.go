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

// site is what a user of a release has: a folder with the config files and the data of
// three nodes, n1 to n3. Any version can be started on it.
type site struct {
	t       *testing.T
	release release
	dir     string
	port    int
	cluster *nodetest.Cluster
	via     int // the node that calls go to
}

func newSite(t *testing.T, r release, port int) *site {
	plan := localcluster.NewPlan(t.TempDir(), port, 3)
	return &site{t: t, release: r, dir: plan.Dir, port: port, cluster: nodetest.NewCluster(t, plan, "")}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }
func (s *site) data(n int) string       { return s.path(fmt.Sprint("n", n)) }
func (s *site) url(n int) string        { return nodetest.Endpoints(s.port)[n-1] }
func (s *site) peer(n int) string       { return nodetest.Address(s.port + 10*(n-1) + 1) }

func (s *site) write(name, text string) {
	must(0, os.WriteFile(s.path(name), []byte(text), 0o600))(s.t)
}

// configure writes the config files in the release's own terms.
func (s *site) configure() *site {
	for n := 1; n <= 3; n++ {
		text := fmt.Sprintf("node-id = \"n%d\"\nhttp-addr = %q\npeer-addr = %q\ncluster = \"n1=%s,n2=%s,n3=%s\"\nsnapshot-threshold = 16\n",
			n, strings.TrimPrefix(s.url(n), "http://"), s.peer(n), s.peer(1), s.peer(2), s.peer(3))
		if s.release.migrate {
			text += fmt.Sprintf("log-store = %q\n", []string{"wal", "bolt"}[n%2])
		} else {
			text += fmt.Sprintf("bootstrap-token-hash = \"%x\"\n", sha256.Sum256([]byte(adminToken)))
		}
		if s.release.since("0.3.0") {
			text += "encryption-key-file = \"keys\"\n"
		}
		if s.release.archives() {
			text += "archive = \"archive\"\n"
		}
		s.write(fmt.Sprintf("n%d.toml", n), text)
	}
	if s.release.since("0.3.0") {
		s.addKey()
	}
	s.write("token", adminToken+"\n")
	s.write("gateway.toml", gatewayConfig(s.release))
	return s
}

// addKey adds a line to the file of encryption keys.
func (s *site) addKey() {
	keys, _ := os.ReadFile(s.path("keys")) // the first key makes the file
	s.write("keys", string(keys)+run(s.t, s.release.onced(s.t), "encryption", "keygen"))
}

func (s *site) launch(program string, n int, flags ...string) *nodetest.Process {
	m := s.cluster.Members[n-1]
	m.Program = []string{"env", "CHAOS_CLOCK_FILE=" + s.path("clock"), program}
	m.Arguments = append([]string{"server", "--config", s.data(n) + ".toml", "--data-dir", s.data(n)}, flags...)
	return s.cluster.Start(n - 1)
}

func (s *site) start(program string, nodes ...int) {
	for _, n := range nodes {
		s.launch(program, n)
	}
	for _, n := range nodes {
		s.await(n)
	}
}

// await waits until a node is ready and knows the admin, and sends calls to it.
func (s *site) await(n int) {
	ready(s.t, s.cluster.Procs[n-1], s.url(n)+"/readyz")
	ready(s.t, s.cluster.Procs[n-1], s.url(n)+"/v1/namespaces")
	s.via = n
}

func (s *site) kill() { s.cluster.Kill() }

func ready(t *testing.T, p *nodetest.Process, url string) {
	t.Helper()
	nodetest.Eventually(t, url+" responds with 200", func() bool {
		if !p.Running() {
			t.Fatalf("the process exited before %s responded with 200", url)
		}
		return send("GET", url, "", "Authorization", "Bearer "+adminToken).Status == 200
	})
}

// answer is an HTTP response. Status 0 means that there was none.
type answer struct {
	Status         int
	Type, Location string
	Body           []byte
}

func (a answer) String() string {
	return fmt.Sprintf("%d %q %q %q", a.Status, a.Type, a.Location, a.Body)
}

func send(method, url, body string, headers ...string) answer {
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
		return answer{Body: []byte(err.Error())}
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body) // a part of it fails the comparison
	return answer{res.StatusCode, res.Header.Get("Content-Type"), res.Header.Get("Location"), b}
}

type object = map[string]any

// ask calls the API as the admin until the cluster decides.
func (s *site) ask(method, path, body string) (got object) {
	s.t.Helper()
	var a answer
	nodetest.Eventually(s.t, method+" "+path+" is decided", func() bool {
		a = send(method, s.url(s.via)+"/v1/"+path, body, "Authorization", "Bearer "+adminToken)
		return a.Status != 0 && a.Status < 503 || strings.Contains(string(a.Body), "_held")
	})
	if len(a.Body) > 0 {
		must(0, json.Unmarshal(a.Body, &got))(s.t)
	}
	return got
}

// call is callAPI for a call that must succeed.
func (s *site) call(method, path, body string) object {
	s.t.Helper()
	got := s.ask(method, path, body)
	if got["code"] != nil {
		s.t.Fatalf("%s %s %s = %v, want success", method, path, body, got)
	}
	return got
}
