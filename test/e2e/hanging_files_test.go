package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// makeFileHang puts a named pipe in the place of a file. Opening it waits, as on a mount that hangs.
func makeFileHang(t *testing.T, file string) {
	t.Helper()
	if err := syscall.Mkfifo(file+".pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	mustRename(t, file+".pipe", file)
}

func wantCleanStop(t *testing.T, p *nodetest.Process) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	if code := p.WaitForExit(); code != 0 {
		t.Errorf("after SIGTERM: exit code = %d, want 0", code)
	}
}

func TestRunbookStartsANodeWithAnUnreadableWitness(t *testing.T) {
	t.Parallel()
	n := newSingleNode(t)
	n.startAndAwaitReady()
	n.requireResponseStatus(201, n.reserve("order-0001"))
	awaitWitnessAtAppliedIndex(t, n.backups, n.get(0, "/metrics").raw)
	n.proc.Kill()
	witnesses, _ := filepath.Glob(filepath.Join(n.backups, ".witness-*.json"))
	makeFileHang(t, witnesses[0])

	n.start()
	value := regexp.MustCompile(`--trust-data (n1:\d+)`).FindStringSubmatch(n.proc.WaitForLine("the witness cannot be read"))[1]
	n.proc.WaitForLine("node n1, API ") // the port opens after that line of the log
	if ready := n.get(0, "/readyz?verbose"); ready.status != 503 || !strings.Contains(string(ready.raw), value) {
		t.Errorf("/readyz with an unreadable witness: got %s, want 503 that names %s", ready, value)
	}
	n.requireResponseStatus(503, n.reserve("order-0002"))
	wantCleanStop(t, n.proc)

	config := filepath.Join(t.TempDir(), "onced.toml")
	if err := os.WriteFile(config, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	command := commandBlocks(t, oldDataPage, "An unreadable witness")[0]
	n.startAndAwaitReady(strings.Fields(strings.NewReplacer("onced.toml", config, "n1:4711", value).Replace(command))[2:]...)
	n.requireResponseStatus(409, n.reserve("order-0001"))
	n.requireResponseStatus(201, n.reserve("order-0003"))
	wantCleanStop(t, n.proc)
}

func TestANodeServesWhileReadingItsCertificateFileHangs(t *testing.T) {
	t.Parallel()
	c := nodetest.StartCluster(t)
	makeFileHang(t, filepath.Join(c.Dir, "n1", "tls", "ca.crt"))
	c.Procs[0].WaitForLine("ca.crt: the file system does not respond")
	c.Client.CloseIdleConnections()
	response, err := c.Client.Get(c.URLs()[0] + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	wantCleanStop(t, c.Procs[0])
	p := c.StartNode(0)
	p.WaitForLine("the start waits for a file")
	wantCleanStop(t, p)
}

func TestStartupLogsWhichFileReadHangs(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"server --config", "gateway --config", "gateway --namespace default --upstream http://127.0.0.1:1 --endpoints http://127.0.0.1:1 --token-file"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "file.toml")
			makeFileHang(t, file)
			p := nodetest.Start(t, append(strings.Fields(line), file)...)
			if said := p.WaitForLine("the start waits for a file"); !strings.Contains(said, file) {
				t.Errorf("a start that waits for a file logged %q, want it to name %s", said, file)
			}
			wantCleanStop(t, p)
		})
	}
}

func TestAGatewayServesAndStopsWhileItsFilesHang(t *testing.T) {
	t.Parallel()
	n, base := startDevCluster(t), nodetest.FreePortBlock(t)
	config, token := filepath.Join(t.TempDir(), "gateway.toml"), filepath.Join(t.TempDir(), "token")
	for file, text := range map[string]string{config: "namespace = 'default'\n[[routes]]\npath = \"/a\"\n", token: "onced_token"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p := nodetest.Start(t, "gateway", "--config", config, "--token-file", token, "--drain-delay", "0s", "--upstream", "http://"+nodetest.Address(base+2),
		"--listen", nodetest.Address(base), "--admin-listen", nodetest.Address(base+1), "--endpoints", "http://"+nodetest.Address(n.port[0]))
	p.WaitForLine("gateway on")
	makeFileHang(t, config)
	makeFileHang(t, token)
	p.Signal(syscall.SIGHUP)
	p.WaitForLine("the reload waits for a file")
	nodetest.Eventually(t, "the gateway reaches the cluster although its token file hangs", func() bool {
		hangs := strings.Contains(p.Stderr.String(), token+": the file system does not respond")
		response, err := http.Get("http://" + nodetest.Address(base+1) + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return hangs && response.StatusCode == 200
	})
	wantCleanStop(t, p)
}
