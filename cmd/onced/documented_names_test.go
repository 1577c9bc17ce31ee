package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/backup"
	"github.com/onced/onced/internal/lab/nodetest"
)

const alertsPagePath = "../../docs/repair/alerts.md"

// Every command that a message tells people to type exists.
func TestMessagesNameRealCommands(t *testing.T) {
	t.Parallel()
	root := rootCommand(&cli.App{})
	named := regexp.MustCompile(`(?:: |"|, |and )onced ((?:[a-z]+ ?)+)`)
	seen := 0

	for _, dir := range []string{
		"../../cluster", "../../cluster/internal/*", "../../cluster/reseed", "../../cluster/storage", "../../fsm", "../../httpapi",
		".", "internal/cli", "internal/cli/*", "internal/server",
	} {
		files, err := filepath.Glob(dir + "/*.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(b)) {
				code, _, _ := strings.Cut(line, "// ")
				for _, m := range named.FindAllStringSubmatch(code, -1) {
					cmd, rest, err := root.Find(strings.Fields(m[1]))
					if err != nil || cmd == root || cmd.HasSubCommands() && len(rest) > 0 {
						t.Errorf("%s: no such command: onced %s", file, m[1])
					}
					seen++
				}
			}
		}
	}

	if seen < 50 {
		t.Errorf("found %d commands in messages, want at least 50", seen)
	}
}

// The metrics and checks that repair/alerts.md and repair/node.md tell to watch are there, and no
// check is left out.
func TestRepairPagesNameRealMetricsAndAllChecks(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile(alertsPagePath)
	if err != nil {
		t.Fatal(err)
	}
	checksPage, err := os.ReadFile(filepath.Join(filepath.Dir(alertsPagePath), "node.md"))
	if err != nil {
		t.Fatal(err)
	}
	text := string(b) + string(checksPage)

	// Two nodes, for the figures about peers.
	endpoints, _ := program.StartDevCluster(t, "--nodes", "2", "--port", strconv.Itoa(clitest.FreePortBlock(t, 2)), "--data-dir", t.TempDir(), "--archive", t.TempDir())
	if got := program.Run(t, nil, "", "reserve", "order-0001", "--endpoints", endpoints[0]); got.Code != cli.ExitOK {
		t.Fatalf("reserve: %+v, want exit code 0", got)
	}
	get := func(path string) string {
		res, err := http.Get(endpoints[0] + path)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}

	metrics := get("/metrics")
	withTLS := make(chan *prometheus.Desc, 1)
	server.NewCertificateExpiryGauge(nil).Describe(withTLS)
	if d := nodetest.Receive(t, withTLS).String(); strings.Contains(d, `"onced_certificate_expires_seconds"`) {
		metrics += "\nonced_certificate_expires_seconds 1\n"
	}
	withBackups := prometheus.NewRegistry()
	backup.NewSchedule(backup.Plan{}, nil, withBackups, nil)
	families, err := withBackups.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		metrics += "\n" + f.GetName() + " 0\n"
	}

	for _, name := range regexp.MustCompile(`onced_[a-z_]+`).FindAllString(text, -1) {
		if !strings.Contains(metrics, "\n"+name+" ") && !strings.Contains(metrics, "\n"+name+"{") {
			t.Errorf("the repair pages name the metric %s, which no node exports", name)
		}
	}

	checks := regexp.MustCompile(`"name":"([A-Za-z]+)"`).FindAllStringSubmatch(get("/readyz?verbose"), -1)
	if len(checks) < 5 {
		t.Errorf("/readyz?verbose has the checks %v, want at least 5", checks)
	}
	for _, c := range checks {
		if !strings.Contains(text, "| `"+c[1]+"` |") {
			t.Errorf("the repair pages do not explain the readiness check %s", c[1])
		}
	}
	if !strings.Contains(text, "| `staying` |") {
		t.Error("the check of the drain is not explained")
	}
}
