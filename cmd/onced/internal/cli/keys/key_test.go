package keys

import (
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

// The holder of a key chooses its probe URL. Whatever that is, the printed command
// runs nothing else when it is pasted.
func TestKeyGetShellQuotesTheProbeURLInItsResolveCommand(t *testing.T) {
	t.Parallel()
	shell, err := exec.LookPath("sh")
	if err != nil {
		t.Skip(err)
	}
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	const probe = "http://127.0.0.1/?a=$(echo\\t1)&b='`id`;"
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0001","probe":"`+strings.ReplaceAll(probe, `\`, `\\`)+`"}`)
	cluster.Advance(time.Hour)
	got := program.Run(t, nil, "", "key", "get", "order-0001", "--endpoints", node.URL)
	_, after, found := strings.Cut(got.Stdout, "\nonced resolve order-0001 --probe ")
	if !found {
		t.Fatalf("key get of an uncertain key with a probe: %+v, want a resolve --probe command", got)
	}
	line, _, _ := strings.Cut(after, "\n")
	said, err := exec.Command(shell, "-c", "printf %s "+strings.TrimSuffix(line, ` --actor "$USER"`)).CombinedOutput()
	if err != nil || string(said) != probe {
		t.Errorf("the shell reads the printed probe as %q, %v; want %q", said, err, probe)
	}
}

// What is printed for a key can be pasted, also when the key reads like a flag.
func TestPrintedCommandsWorkForKeysThatLookLikeFlags(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"--dry-run"}`)
	cluster.Advance(time.Hour)
	environ := []string{"ONCED_ENDPOINTS=" + node.URL}
	fill := strings.NewReplacer(`"$USER"`, "alice", "'"+reasonPlaceholder+"'", "looked")
	pasted := func(text, before string) clitest.Result {
		_, line, found := strings.Cut(text, before+"onced ")
		if !found {
			t.Fatalf("the output is %q, want a command to paste", text)
		}
		line, _, _ = strings.Cut(line, "\n")
		return program.Run(t, environ, "", strings.Fields(fill.Replace(line))...)
	}
	keyGet := pasted(program.Run(t, environ, "", "uncertain").Stderr, "inspect the oldest: ")
	if got := pasted(keyGet.Stdout, "\n"); got.Code != cli.ExitOK || !strings.Contains(got.Stdout, "committed") {
		t.Errorf("the pasted resolve of the key --dry-run: %+v, want it committed; key get gave %+v", got, keyGet)
	}
}

// A key that the next caller takes over needs no operator, so the output must not say
// that nothing runs until one decides.
func TestKeysThatRerunAreShownAsNeedingNoOperator(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	if got := program.Run(t, nil, "", "ns", "set", "cron", "--on-lease-expiry", "rerun", "--keep-forever=false", "--endpoints", node.URL); got.Code != cli.ExitOK {
		t.Fatalf("ns set: %+v, want exit code 0", got)
	}
	if got := program.Run(t, nil, "", "reserve", "job-0001", "-n", "cron", "--endpoints", node.URL); got.Code != cli.ExitOK {
		t.Fatalf("reserve: %+v, want exit code 0", got)
	}
	cluster.Advance(time.Hour)
	if got := program.Run(t, nil, "", "uncertain", "--endpoints", node.URL); !strings.Contains(got.Stdout, "1 of these need no operator") {
		t.Errorf("uncertain with a key that reruns: %+v, want \"1 of these need no operator\"", got)
	}
	if got := program.Run(t, nil, "", "key", "get", "job-0001", "-n", "cron", "--endpoints", node.URL); !strings.Contains(got.Stdout, "THE NEXT CALLER RUNS") {
		t.Errorf("key get of a key that reruns: %+v, want \"THE NEXT CALLER RUNS\"", got)
	}
}

// A name that turns the direction of the text would have the rest of its line read as
// something else.
func TestOutputReplacesBidiControlCharacters(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0001","holder":"web\u200fgpj\u061c"}`)
	cluster.Advance(time.Hour)
	for _, args := range [][]string{{"uncertain"}, {"key", "get", "order-0001"}} {
		got := program.Run(t, nil, "", append(args, "--endpoints", node.URL)...)
		if !strings.Contains(got.Stdout, "web\ufffdgpj\ufffd") || strings.ContainsAny(got.Stdout, "\u200f\u061c") {
			t.Errorf("%s printed %q, want the direction marks in the holder replaced", args, got.Stdout)
		}
	}
}

// While an operator reads the bank's statement, the key's holder comes back, works on, and dies
// again. What the operator saw is stale, so the printed not_applied would run the work twice.
func TestPrintedResolveFailsIfTheRecordHasChanged(t *testing.T) {
	t.Parallel()
	cluster := oncedtest.New(t)
	node := httptest.NewServer(cluster)
	defer node.Close()
	clitest.PostToCluster(t, cluster, "reserve", `{"key":"order-0001"}`)
	cluster.Advance(time.Hour)
	printedResolveArgs := func() []string {
		got := program.Run(t, nil, "", "key", "get", "order-0001", "--endpoints", node.URL)
		_, last, _ := strings.Cut(got.Stdout, "the next caller runs\nonced ")
		return append(strings.Fields(strings.NewReplacer(`"$USER"`, "alice", "'"+reasonPlaceholder+"'", "looked").Replace(last)), "--endpoints", node.URL)
	}
	seen := printedResolveArgs()
	clitest.PostToCluster(t, cluster, "extend", `{"key":"order-0001","token":"`+fetchFencingTokenOfKey(t, cluster, "order-0001")+`"}`)
	cluster.Advance(time.Hour)
	if got := program.Run(t, nil, "", seen...); got.Code != cli.ExitConflict || !strings.Contains(got.Stderr, "idempotency_stale_version") {
		t.Errorf("%s after the record has changed: %+v, want exit code 5 and idempotency_stale_version", seen, got)
	}
	if got := program.Run(t, nil, "", printedResolveArgs()...); got.Code != cli.ExitOK {
		t.Errorf("the resolve that a new key get prints: %+v, want exit code 0", got)
	}
}

func TestKeyGetShowsTheTraceID(t *testing.T) {
	t.Parallel()
	record := &idem.Record{Traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}
	if lines := recordDetailLines(record, time.Time{}); !slices.Contains(lines, "trace\t4bf92f3577b34da6a3ce929d0e0e4736") {
		t.Errorf("details of a record with a traceparent = %q, want a line with the trace id", lines)
	}
}

func TestKeyGetSaysWhichRolesSeeAWithheldResponse(t *testing.T) {
	t.Parallel()
	lines := strings.Join(recordDetailLines(&idem.Record{Status: "committed", ResponseWithheld: true}, time.Time{}), "\n")
	if !strings.Contains(lines, "response\t(stored, ") || !strings.Contains(lines, "write, operator or admin") {
		t.Errorf("details of a record for the role read = %q, want that a response is stored, and who may see it", lines)
	}
}
