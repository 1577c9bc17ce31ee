package serve

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/oncedtest"
)

func TestGatewayHelpListsEachFlagInOneGroup(t *testing.T) {
	t.Parallel()
	help := program.Run(t, nil, "", "gateway", "--help").Stdout
	for _, s := range append(GatewaySettings(), server.Setting{Name: "config"}, server.Setting{Name: "help"}) {
		if n := len(regexp.MustCompile(`(?m)^ +(-h, )?--`+s.Name+`[ \[]`).FindAllString(help, -1)); n != 1 {
			t.Errorf("gateway --help lists --%s %d times, want once", s.Name, n)
		}
	}
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	for group := range strings.SplitSeq(flags, "\n\n") {
		if lines := strings.Count(group, "\n"); lines == 0 || lines > 10 {
			t.Errorf("a group of gateway --help has %d flags, want 1 to 10:\n%s", lines, group)
		}
	}
}

func TestGatewayReadsPreserveHostFromEverySource(t *testing.T) {
	t.Parallel()
	node := httptest.NewServer(oncedtest.New(t))
	defer node.Close()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }))
	defer service.Close()
	file := filepath.Join(t.TempDir(), "gateway.toml")
	if err := os.WriteFile(file, []byte("preserve-host = false\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	common := []string{
		"--namespace", "default", "--upstream", service.URL, "--endpoints", node.URL,
		"--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--drain-delay", "0s",
	}
	for _, c := range []struct {
		args, environ []string
		preserves     bool
	}{
		{preserves: true},
		{args: []string{"--preserve-host"}, preserves: true},
		{args: []string{"--preserve-host", "true"}, preserves: true},
		{args: []string{"--preserve-host", "false"}},
		{args: []string{"--preserve-host=false"}},
		{args: []string{"--preserve-host", "--config", file}, preserves: true},
		{args: []string{"--config", file}},
		{args: []string{"--config", file}, environ: []string{"ONCED_PRESERVE_HOST=true"}, preserves: true},
		{environ: []string{"ONCED_PRESERVE_HOST=false"}},
	} {
		var stdout, stderr testio.Buffer
		a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Environ: c.environ}
		ctx, stop := context.WithCancel(t.Context())
		exited := make(chan int, 1)
		go func() { exited <- a.Run(ctx, program, slices.Concat([]string{"gateway"}, c.args, common)...) }()
		started := regexp.MustCompile(`gateway on (\S+),`)
		nodetest.Eventually(t, "the gateway serves", func() bool { return started.MatchString(stdout.String()) })

		address := started.FindStringSubmatch(stdout.String())[1]
		res, err := http.Get("http://" + address)
		if err != nil {
			t.Fatal(err)
		}
		host, _ := io.ReadAll(res.Body)
		res.Body.Close()
		stop()
		if code := nodetest.Receive(t, exited); code != 0 || (string(host) == address) != c.preserves {
			t.Errorf("gateway: exit code %d, and the service saw the host %s; want 0 and %+v:\n%s",
				code, host, c, stderr.String())
		}
	}

	if got := program.Run(t, nil, "", slices.Concat([]string{"gateway", "false"}, common)...); got.Code != cli.ExitUsage {
		t.Errorf("gateway with a value that has no flag: %+v, want exit code 2", got)
	}
}
