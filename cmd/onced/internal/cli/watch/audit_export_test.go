package watch

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
	"github.com/onced/onced/oncedtest"
)

// memoryClusterWithID is a cluster in memory with an id.
type memoryClusterWithID struct {
	*oncedtest.Cluster
	id, lineage string
}

// auditTrailNode serves a cluster that a test can replace, as a restore does.
type auditTrailNode struct {
	t          *testing.T
	url        string
	cursorFile string
	cluster    atomic.Pointer[memoryClusterWithID]
	scoped     atomic.Bool // the caller is no admin of all namespaces
}

// newAuditTrailNode starts a node of the cluster "first".
func newAuditTrailNode(t *testing.T) *auditTrailNode {
	n := &auditTrailNode{t: t, cursorFile: filepath.Join(t.TempDir(), "audit.cursor")}
	n.replaceCluster("first", "first")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cluster, response := n.cluster.Load(), httptest.NewRecorder()
		r.Header.Del(idem.LineageHeader)
		cluster.ServeHTTP(response, r)
		body := strings.Replace(response.Body.String(), `"clusterId":"oncedtest"`, `"clusterId":"`+cluster.id+`"`, 1)
		if n.scoped.Load() {
			body = strings.Replace(body, `"namespaces":["*"]`, `"namespaces":["default"]`, 1)
		}
		w.Header().Set("Onced-Node", "n1")
		w.Header().Set(idem.LineageHeader, cluster.lineage)
		w.WriteHeader(response.Code)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	n.url = server.URL
	return n
}

func (n *auditTrailNode) replaceCluster(id, lineage string) {
	n.cluster.Store(&memoryClusterWithID{oncedtest.New(n.t), id, lineage})
}

// cancelKeysToAddEntries makes count entries, and returns them as parseCancellationsInAuditExport does.
func (n *auditTrailNode) cancelKeysToAddEntries(prefix string, count int) (entries []string) {
	cluster := n.cluster.Load()
	for i := range count {
		key := fmt.Sprintf("%s-%06d", prefix, i)
		clitest.PostToCluster(n.t, cluster.Cluster, "cancel", `{"key":"`+key+`","reason":"r"}`)
		entries = append(entries, cluster.id+" "+key)
	}
	return entries
}

func (n *auditTrailNode) exportArgs(more ...string) []string {
	return append([]string{"audit", "--cursor-file", n.cursorFile, "-o", "json", "--endpoints", n.url}, more...)
}

// assertNextExportPrints checks that one run prints exactly these entries, and this warning or none.
func (n *auditTrailNode) assertNextExportPrints(want []string, warning string, flags ...string) {
	n.t.Helper()
	got := program.Run(n.t, nil, "", n.exportArgs(flags...)...)
	if entries := parseCancellationsInAuditExport(n.t, got.Stdout); got.Code != cli.ExitOK || !slices.Equal(entries, want) {
		n.t.Fatalf("audit export: exit code %d with %d entries, want 0 with %d: %s\ngot  %.300q\nwant %.300q",
			got.Code, len(entries), len(want), got.Stderr, fmt.Sprint(entries), fmt.Sprint(want))
	}
	if !strings.Contains(got.Stderr, warning) || (got.Stderr == "") != (warning == "") {
		n.t.Fatalf("audit export: stderr = %q, want %q", got.Stderr, warning)
	}
}

// parseCancellationsInAuditExport returns the cluster and the key of each cancellation in JSON lines.
func parseCancellationsInAuditExport(t *testing.T, lines string) (entries []string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var e struct {
			ClusterID string `json:"clusterId"`
			Action    string `json:"action"`
			Key       string `json:"key"`
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("audit export printed the line %q, want JSON: %v", line, err)
		}
		if e.Action == "cancel" {
			entries = append(entries, e.ClusterID+" "+e.Key)
		}
	}
	return entries
}

func TestAuditExportResumesFromItsCursor(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	n.assertNextExportPrints(nil, "")
	n.assertNextExportPrints(n.cancelKeysToAddEntries("before", cli.MaxPageSize+20), "")
	n.assertNextExportPrints(nil, "")
	n.assertNextExportPrints(n.cancelKeysToAddEntries("after", 120), "")
	n.assertNextExportPrints(n.cancelKeysToAddEntries("filtered", 3)[1:2], "", "--key", "filtered-000001")
	n.assertNextExportPrints(n.cancelKeysToAddEntries("last", 1), "")
}

func TestAuditExportStartsOverInAnotherCluster(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	n.assertNextExportPrints(n.cancelKeysToAddEntries("before", 5), "")
	// The backup had all that was exported, so only the id tells the two apart.
	n.cluster.Store(&memoryClusterWithID{n.cluster.Load().Cluster, "second", "first"})
	n.assertNextExportPrints(append(n.cancelKeysToAddEntries("before", 5), n.cancelKeysToAddEntries("after", 1)...),
		"the cursor is of cluster first, and this is cluster second")
	n.replaceCluster("third", "first")
	n.assertNextExportPrints(n.cancelKeysToAddEntries("third", 2), "may have missed")
	n.assertNextExportPrints(nil, "")
}

func TestAuditExportRefusesAPageThatNamesNoCluster(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	n.replaceCluster("", "first")
	n.cancelKeysToAddEntries("order", 1)
	if got := program.Run(t, nil, "", n.exportArgs()...); got.Code == cli.ExitOK || got.Stdout != "" || !strings.Contains(got.Stderr, "does not name its cluster") {
		t.Errorf("audit export = %+v, want no entry, and an error that names the cause", got)
	}
}

// An old copy of the data has the cluster's id, and uses sequence numbers again.
func TestAuditExportStartsOverAfterDataIsRolledBack(t *testing.T) {
	t.Parallel()
	for _, count := range []int{2, 5, 9} {
		n := newAuditTrailNode(t)
		n.assertNextExportPrints(n.cancelKeysToAddEntries("before", 5), "")
		n.replaceCluster("first", "first")
		n.cluster.Load().Advance(time.Minute)
		n.assertNextExportPrints(n.cancelKeysToAddEntries("after", count), "no longer has entry")
	}
}

func TestAuditExportWarnsOfEntriesThatExpiredUnexported(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	const tooLong = 91 * 24 * time.Hour
	n.assertNextExportPrints(n.cancelKeysToAddEntries("exported", 2), "")
	n.cluster.Load().Advance(tooLong)
	n.assertNextExportPrints(n.cancelKeysToAddEntries("dropped-late", 1), "")
	n.cancelKeysToAddEntries("missed", 3)
	n.cluster.Load().Advance(tooLong)
	n.assertNextExportPrints(n.cancelKeysToAddEntries("kept", 2), "may have missed 3 entries: cluster first")
	n.scoped.Store(true)
	n.cancelKeysToAddEntries("hidden", 1)
	n.cluster.Load().Advance(tooLong)
	n.assertNextExportPrints(n.cancelKeysToAddEntries("seen", 1), "sees only the entries of its namespaces")
}

func TestAuditFollowContinuesAfterTheClusterIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	t.Parallel()
	n := newAuditTrailNode(t)
	want := n.cancelKeysToAddEntries("before", 5)[3:]
	ctx, interrupt := context.WithCancel(t.Context())
	var stdout, stderr testio.Buffer
	code := make(chan int)
	go func() {
		code <- (&cli.App{Stdout: &stdout, Stderr: &stderr}).Run(ctx, program, "audit", "--follow", "--limit", "2", "-o", "json", "--endpoints", n.url)
	}()

	isShown := func() error {
		if got := parseCancellationsInAuditExport(t, stdout.String()); !slices.Equal(got, want) {
			return fmt.Errorf("shown are %v, want %v; %s", got, want, stderr.String())
		}
		return nil
	}
	clitest.WaitUntilNoError(t, "audit --follow prints the last two entries", isShown)

	for _, next := range []struct{ id, lineage string }{{"restored", "first"}, {"new", "new"}} {
		n.replaceCluster(next.id, next.lineage)
		want = append(want, n.cancelKeysToAddEntries(next.id, 2)...)
		clitest.WaitUntilNoError(t, "audit --follow prints the entries of cluster "+next.id, isShown)
	}

	interrupt()
	if got := nodetest.Receive(t, code); got != cli.ExitOK {
		t.Errorf("audit --follow after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
	}
}

// failAfterWritesOutput takes so many writes, and then fails.
type failAfterWritesOutput struct {
	writes int
	err    error
}

func (o *failAfterWritesOutput) Write(b []byte) (int, error) {
	if o.writes--; o.writes < 0 {
		return 0, o.err
	}
	return len(b), nil
}

func TestAuditExportMovesItsCursorOnlyAfterTheOutput(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	want := n.cancelKeysToAddEntries("order", 5)
	for _, cause := range []error{syscall.ENOSPC, syscall.EPIPE} {
		var stderr testio.Buffer
		if code := (&cli.App{Stdout: &failAfterWritesOutput{3, cause}, Stderr: &stderr}).Run(t.Context(), program, n.exportArgs()...); code != cli.ExitOutput {
			t.Errorf("audit export to an output that fails with %q: exit code %d, want %d: %s",
				cause, code, cli.ExitOutput, stderr.String())
		}
	}
	n.assertNextExportPrints(want, "")
}

// appendExportToFile runs an export as the shell does with >>path.
func (n *auditTrailNode) appendExportToFile(path string) (code int, content string) {
	n.t.Helper()
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		n.t.Fatal(err)
	}
	defer file.Close()
	code = (&cli.App{Stdout: file, Stderr: &testio.Buffer{}}).Run(n.t.Context(), program, n.exportArgs()...)
	b, _ := os.ReadFile(path)
	return code, string(b)
}

func TestAuditExportAddsANewlineAfterAPartialLastLine(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/proc/self/fd"); err != nil {
		t.Skip("only Linux can open the standard output again to read it")
	}
	n := newAuditTrailNode(t)
	const torn = `{"sequence":1,"ti`
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(path, []byte(torn), 0o600); err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, prefix := range []string{"first", "second"} {
		want = append(want, n.cancelKeysToAddEntries(prefix, 2)...)
		code, content := n.appendExportToFile(path)
		if rest, found := strings.CutPrefix(content, torn+"\n"); code != cli.ExitOK || !found ||
			!slices.Equal(parseCancellationsInAuditExport(t, rest), want) {
			t.Fatalf("audit export after a torn line: exit code %d, want 0 and each entry on a new line:\n%s",
				code, content)
		}
	}
}

func createOutputFile(t *testing.T, flags int) *os.File {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(t.TempDir(), "audit.jsonl"), os.O_WRONLY|os.O_CREATE|flags, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func TestAuditFollowFailsWhenItsOutputFileIsRemoved(t *testing.T) {
	t.Parallel()
	n, file := newAuditTrailNode(t), createOutputFile(t, os.O_TRUNC)
	n.cancelKeysToAddEntries("before", 2)
	var stderr testio.Buffer
	code := make(chan int, 1)
	go func() {
		code <- (&cli.App{Stdout: file, Stderr: &stderr}).Run(t.Context(), program, n.exportArgs("--follow")...)
	}()
	var before auditCursor
	nodetest.Eventually(t, "the first entries are exported", func() bool {
		before, _ = readAuditCursor(n.cursorFile)
		return before.Sequence > 0
	})

	if err := os.Remove(file.Name()); err != nil {
		t.Fatal(err)
	}
	want := n.cancelKeysToAddEntries("after", 3)
	nodetest.Eventually(t, "the export ends", func() bool {
		if cursor, _ := readAuditCursor(n.cursorFile); cursor != before {
			t.Fatalf("the cursor is %+v, want still %+v", cursor, before)
		}
		return len(code) > 0
	})

	if got := nodetest.Receive(t, code); got != cli.ExitOutput || !strings.Contains(stderr.String(), "was removed") {
		t.Errorf("exit code %d with %q, want %d with the cause", got, stderr.String(), cli.ExitOutput)
	}
	n.assertNextExportPrints(want, "")
}

func TestAuditExportRefusesARemovedLogButNotAnUnlinkedTempFile(t *testing.T) {
	t.Parallel()
	n := newAuditTrailNode(t)
	exportToRemovedFile := func(flags, want int) {
		t.Helper()
		file := createOutputFile(t, flags)
		if err := os.Remove(file.Name()); err != nil {
			t.Fatal(err)
		}
		if got := (&cli.App{Stdout: file, Stderr: &testio.Buffer{}}).Run(t.Context(), program, n.exportArgs()...); got != want {
			t.Fatalf("audit export to a removed file: exit code %d, want %d", got, want)
		}
	}

	n.cancelKeysToAddEntries("collected", 2)
	exportToRemovedFile(os.O_EXCL, cli.ExitOK)

	want := n.cancelKeysToAddEntries("logged", 2)
	exportToRemovedFile(os.O_APPEND, cli.ExitOutput)
	n.assertNextExportPrints(want, "")
}
