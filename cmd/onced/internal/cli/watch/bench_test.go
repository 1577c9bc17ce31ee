package watch

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// fakeBenchNode responds to every POST with one status and body, and to health checks with 200.
type fakeBenchNode struct {
	url              string
	calls            atomic.Int64
	keyReservedTwice atomic.Bool // a key was reserved twice
}

var keyOfBenchCall = regexp.MustCompile(`"key":"[^"]*"`)

// newFakeBenchNode returns a mock that cuts the connection of each call if status is 0.
func newFakeBenchNode(t *testing.T, status int, body string) *fakeBenchNode {
	t.Helper()
	node := &fakeBenchNode{}
	var keys sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Onced-Node", "n1")
		sent, _ := io.ReadAll(r.Body)
		if r.Method != http.MethodPost {
			return
		}
		node.calls.Add(1)
		if strings.HasSuffix(r.URL.Path, "/reserve") {
			if _, known := keys.LoadOrStore(string(keyOfBenchCall.Find(sent)), true); known {
				node.keyReservedTwice.Store(true)
			}
		}
		if status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	node.url = server.URL
	return node
}

func (n *fakeBenchNode) receivedAnyCall() bool { return n.calls.Load() > 0 }

// rerunBenchLongerUntil returns the first run of onced bench that was long enough for the mock.
func (n *fakeBenchNode) rerunBenchLongerUntil(t *testing.T, enough func() bool, args ...string) (got clitest.Result) {
	t.Helper()
	for length := range nodetest.GrowingTimeouts(100 * time.Millisecond) {
		got = program.Run(t, nil, "", slices.Concat([]string{"bench"}, args, []string{
			"--endpoints", n.url, "--clients", "4", "--for", length.String(), "--warmup", "0s",
		})...)
		if enough() {
			break
		}
	}
	return got
}

// A cluster that grants one key twice fails the run, whatever else went well.
func TestBenchFailsOnADoubleGrant(t *testing.T) {
	t.Parallel()
	const grant = `{"outcome":"reserved","token":"12345"}`
	node := newFakeBenchNode(t, http.StatusCreated, grant)
	got := node.rerunBenchLongerUntil(t, node.keyReservedTwice.Load, "storm", "--slo", "p50<10s")
	if got.Code != cli.ExitInternal || !strings.Contains(got.Stderr, "safety violation") || !strings.Contains(got.Stdout, "granted_again") {
		t.Errorf("bench storm with a key granted twice: %+v, want exit code 1 and a safety violation", got)
	}
	node = newFakeBenchNode(t, http.StatusCreated, grant)
	if got := node.rerunBenchLongerUntil(t, node.keyReservedTwice.Load, "storm", "-o", "json"); got.Code != cli.ExitInternal ||
		strings.Contains(got.Stdout, `"doubleGrants":0`) {
		t.Errorf("bench storm as JSON with a key granted twice: %+v, want exit code 1 and doubleGrants above 0", got)
	}
}

// How a run ends in which nothing was done.
func TestBenchExitCodeSaysWhyAllCallsFailed(t *testing.T) {
	t.Parallel()
	const unavailable, denied = `{"code":"idempotency_unavailable"}`, `{"code":"quota_exceeded"}`
	for _, c := range []struct {
		workload string
		status   int
		body     string
		code     int
		in       string
	}{
		{"reserve", 503, unavailable, cli.ExitUnavailable, "idempotency_unavailable"},
		{"reserve", 429, denied, cli.ExitDenied, "quota_exceeded"},
		{"replay", 503, unavailable, cli.ExitUnavailable, "after 0 of 10000 keys"}, // while keys are made
		{"reserve", 0, "", cli.ExitUnavailable, "no call got a response"},
	} {
		node := newFakeBenchNode(t, c.status, c.body)
		if got := node.rerunBenchLongerUntil(t, node.receivedAnyCall, c.workload); got.Code != c.code ||
			!strings.Contains(got.Stderr, c.in) {
			t.Errorf("bench %s whose calls all fail: %+v, want exit code %d and %q", c.workload, got, c.code, c.in)
		}
	}
}

// Ctrl-C gives the figures so far.
func TestInterruptedBenchPrintsPartialResults(t *testing.T) {
	t.Parallel()
	node := newFakeBenchNode(t, http.StatusCreated, `{"outcome":"reserved","token":"12345"}`)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	defer cancel()
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
	done := make(chan int, 1)
	go func() {
		done <- a.Run(ctx, program, "bench", "reserve", "--endpoints", node.url, "--for", "1h", "--warmup", "0s", "-o", "json", "--clients", "2")
	}()
	clitest.WaitUntilNoError(t, "bench has made 10 calls", func() error {
		if n := node.calls.Load(); n < 10 {
			return fmt.Errorf("%d calls", n)
		}
		return nil
	})
	cancel()
	select {
	case code := <-done:
		if code != cli.ExitInterrupted || !strings.Contains(stderr.String(), "the results are partial") ||
			!strings.HasPrefix(stdout.String(), `{"workload":"reserve"`) {
			t.Errorf("interrupted bench: exit code %d, want %d and partial results:\n%s%s",
				code, cli.ExitInterrupted, stdout.String(), stderr.String())
		}
	case <-time.After(nodetest.WaitLimit):
		t.Fatal("bench does not end after Ctrl-C")
	}
}

// Anywhere but on a terminal the progress is a line a second, from the measured
// time alone.
func TestBenchPrintsOneProgressLineASecond(t *testing.T) {
	t.Parallel()
	var w testio.Buffer
	p := newBenchProgress(&w, "xterm")
	for _, at := range []int{500, 1000, 1500, 2000, 2100, 2600, 3100, 4200} {
		d := time.Duration(at) * time.Millisecond
		now := bench.Progress{Warmup: at < 2000, Elapsed: d, Total: 5 * time.Second}
		if !now.Warmup {
			now.Operations = int64(at-2000) * 2
		}
		if at > 4000 {
			now.Errors = 3
		}
		p.show(now)
	}
	p.finish()
	want := "1 of 5 s: warming up\n3 of 5 s: 2000 operations a second\n4 of 5 s: 2000 operations a second, 3 errors so far\n"
	if w.String() != want {
		t.Errorf("bench printed the progress\n%swant\n%s", w.String(), want)
	}
	if f, err := os.CreateTemp(t.TempDir(), ""); err != nil || cli.IsTerminal(f) || cli.IsTerminal(&w) {
		t.Errorf("isTerminal is true for a file or a buffer, want false (error: %v)", err)
	}
	if null, err := os.Open(os.DevNull); err != nil || cli.IsTerminal(null) {
		t.Errorf("isTerminal is true for %s, want false (error: %v)", os.DevNull, err)
	} else {
		null.Close()
	}
}
