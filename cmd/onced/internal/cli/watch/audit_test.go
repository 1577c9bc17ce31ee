package watch

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/oncedtest"
)

// audit --follow begins with the last entries, and goes on with each new one, once.
func TestAuditFollowPrintsEachNewEntryOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	cancel := func(keys ...string) {
		for _, key := range keys {
			clitest.PostToCluster(t, cluster, "cancel", `{"key":"`+key+`","reason":"r"}`)
		}
	}
	cancel("order-0001", "order-0002", "order-0003")

	ctx, interrupt := context.WithCancel(t.Context())
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
	code := make(chan int, 1)
	go func() { code <- a.Run(ctx, program, "audit", "--follow", "--limit", "2", "--endpoints", node.URL) }()
	shown := func(want ...string) func() error {
		return func() error {
			var keys []string
			for _, word := range strings.Fields(stdout.String()) {
				if strings.HasPrefix(word, "order-") {
					keys = append(keys, word)
				}
			}
			if fmt.Sprint(keys) != fmt.Sprint(want) {
				return fmt.Errorf("shown are %v, want %v; %s", keys, want, stderr.String())
			}
			return nil
		}
	}

	clitest.WaitUntilNoError(t, "audit --follow prints the last two entries", shown("order-0002", "order-0003"))
	cancel("order-0004")
	clitest.WaitUntilNoError(t, "audit --follow prints a new entry", shown("order-0002", "order-0003", "order-0004"))
	cancel("order-0005", "order-0006")
	clitest.WaitUntilNoError(t, "audit --follow prints two more entries",
		shown("order-0002", "order-0003", "order-0004", "order-0005", "order-0006"))

	interrupt()
	if got := nodetest.Receive(t, code); got != cli.ExitOK {
		t.Errorf("audit --follow after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
	}
}

func TestAuditSaysWhenMoreEntriesExistThanItsLimit(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	n.cancelKeysToAddEntries("order", cli.MaxPageSize+1)
	for flags, want := range map[string]int{"": 50, "--limit 1000": 1000, "--limit 1001": 1001, "--all": 1001} {
		for _, format := range []string{"text", "json"} {
			got := program.Run(t, nil, "", strings.Fields("audit --action cancel --endpoints "+n.url+" -o "+format+" "+flags)...)
			more := want < 1001
			if shown := strings.Count(got.Stdout, "order-"); shown != want ||
				!strings.Contains(got.Stdout, "order-001000") || strings.Contains(got.Stderr, "there are more") != more {
				t.Errorf("audit %q as %s: %d entries and %q; want the newest %d, and a notice of more: %t",
					flags, format, shown, got.Stderr, want, more)
			}
			if format == "json" && strings.Contains(got.Stdout, `"more":true`) != more {
				t.Errorf("%q: the JSON does not say that more is %t", flags, more)
			}
		}
	}
}

func TestAuditSaysThatANamespaceDoesNotExist(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	run := func(command string) (stdout, stderr string) {
		t.Helper()
		got := program.Run(t, nil, "", strings.Fields(command+" --endpoints "+n.url)...)
		if got.Code != cli.ExitOK {
			t.Fatalf("onced %s: %+v, want exit code 0", command, got)
		}
		return got.Stdout, got.Stderr
	}
	run("ns set refunds")
	run("ns set payments")
	run("ns rm payments") // oncedtest would create one that has never existed
	for flags, missing := range map[string]bool{
		"-n payments": true, "-n payments -o json": true, "-n payments --cursor-file " + n.cursorFile: true,
		"-n refunds": false, "": false,
	} {
		if _, said := run("audit --action resolve " + flags); strings.Contains(said, "exists now") != missing {
			t.Errorf("audit %s: stderr = %q, want a notice that the namespace does not exist: %t", flags, said, missing)
		}
	}
	if listed, _ := run("audit -n payments"); !strings.Contains(listed, "namespace.delete") {
		t.Errorf("audit of a deleted namespace printed %q, want its namespace.delete entry", listed)
	}
}
