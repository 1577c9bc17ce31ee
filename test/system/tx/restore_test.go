package txtest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// commandsOfImportPage returns the commands under a heading of docs/keys/import.md.
func commandsOfImportPage(t *testing.T, heading string) string {
	return manual.Read(t, repositoryRoot+"/docs/keys/import.md").Section(heading).ShellBlocks()[0]
}

// Orders of all languages are placed after the backup. After the restore, the runbook's
// commands tell the cluster of them, and their retries place nothing.
func TestRestoreRunbookImportsTxMarkers(t *testing.T) {
	r, dir, port := newRig(t, false), t.TempDir(), nodetest.FreePorts(t, 2)
	r.endpoint = "http://" + nodetest.Address(port)
	commandOutput("go", "build", "-C", repositoryRoot, "-o", dir, "./cmd/onced")
	config := fmt.Appendf(nil, "data-dir = %q\nhttp-addr = %q\npeer-addr = %q\n",
		dir+"/data", nodetest.Address(port), nodetest.Address(port+1))
	must(0, os.WriteFile(dir+"/onced.toml", config, 0o600))

	shell := func(script string) string {
		cmd := exec.Command("bash", "-ec", script)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "ONCED_ENDPOINTS="+r.endpoint, "DATABASE_URL="+r.directURL)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("the script %s failed: %v\n%s", script, err, out)
		}
		return string(out)
	}
	serve := func() *nodetest.Process {
		node := nodetest.StartProgram(t, dir+"/onced", "server", "--config", dir+"/onced.toml")
		waitUntil(t, "the node is ready", func() bool {
			ready, err := http.Get(r.endpoint + "/readyz")
			return err == nil && ready.Body.Close() == nil && ready.StatusCode == http.StatusOK
		})
		return node
	}

	node, since := serve(), time.Now().UTC().Format(time.RFC3339)
	shell("onced backup save before.onced")
	first, workers := map[string]workerResponse{}, map[string]*workerProcess{}
	for i, a := range []databaseAdapter{
		{name: "gorm", language: "go"},
		{name: "asyncpg", language: "python"},
		{name: "knex", language: "node"},
		{name: "jdbc", language: "java"},
	} {
		w := r.startWorker(t, a)
		for j, steps := range [][]string{{"insert"}, {"sql:SELECT 1"}, {"insert", "fail"}, {"insert", "throw"}} {
			// PostgreSQL's functions for JSON refuse the second response.
			key, receipt := fmt.Sprintf("order-%03d%03d", i, j), []string{"first", "\x00\n\"é\\", "", ""}[j]
			first[key], workers[key] = w.call(t, workerRequest{Key: key, Receipt: receipt, Steps: steps}), w
		}
	}
	must(r.db.Exec(`INSERT INTO onced_effects (effect_id, outcome) VALUES ('of 0.1.0', '{"verdict":"committed"}'), ('ended', NULL),
		('elsewhere', '{"namespace":"default-2","key":"order-000003","verdict":"committed"}'),
		('omitted', '{"namespace":"default","key":"order-777777","verdict":"committed","responseOmitted":true}')`))

	node.Kill()
	shell("rm -r data; onced backup restore before.onced --config onced.toml")
	serve()

	commands := strings.ReplaceAll(commandsOfImportPage(t, "Keys with redrive"), "payments", "default")
	commands = regexp.MustCompile(`since='.*?'`).ReplaceAllString(commands, "since="+since)
	if out := shell(commands); !strings.Contains(out, "2 markers name no key") || strings.Contains(out, "warning") {
		t.Errorf("the runbook's import: want 2 markers without a key and no warning, got:\n%s", out)
	}
	checkImportWarnings(t, shell)
	shell("onced ns open default --reason 'all that ran is settled'")

	for key, want := range first {
		rows := len(r.receiptsInDatabase(key))
		if want.Result == "NotStarted" {
			want.Result, want.Value, rows = "ok", "retry", 1
		}
		got := workers[key].call(t, workerRequest{Key: key, Receipt: "retry", Steps: []string{"insert"}})
		if got.Result != want.Result || got.Value != want.Value || len(r.receiptsInDatabase(key)) != rows {
			t.Errorf("the retry is %+v with the rows %q, want %+v", got, r.receiptsInDatabase(key), want)
		}
	}

	r.client = must(client.New(client.WithEndpoints(r.endpoint)))
	defer r.client.Close()
	if status := r.keyStatus(t, "order-777777"); status != "committed" {
		t.Errorf("imported marker without a response: status = %s, want committed", status)
	}
}

func checkImportWarnings(t *testing.T, shell func(string) string) {
	const id, warning = "0123456789abcdef0123456789abcdef", "looks like an effect id"
	for _, row := range []struct {
		fields, says string
		times        int
	}{
		{`"key":"` + id + `"`, warning, 1},
		{`"key":"` + id + `"`, warning, 0}, // now the cluster knows it
		{`"key":"` + id + `-charge"`, warning, 1},
		{`"key":"` + id + `00"`, warning, 0},
		{`"key":"order-000003","namespace":"payments"`, `belongs to the namespace "payments"`, 1},
	} {
		if out := shell(`echo '{"verdict":"committed",` + row.fields + `}' | onced import -n default --from - || true`); strings.Count(out, row.says) != row.times {
			t.Errorf("%s: want %q %d times in\n%s", row.fields, row.says, row.times, out)
		}
	}
}
