package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A table that is too wide for the screen loses prose, and no name that somebody copies.
func TestListingsFitTheScreen(t *testing.T) {
	t.Parallel()
	key := "order-" + strings.Repeat("7", 30)
	lines := []string{
		"TIME\tNAMESPACE\tKEY\tHOLDER\tWHY",
		"12 min\tpayments\t" + key + "\tweb-3 pid 4711 shop/v1.4.2\tthe bank says that it has never seen such a charge",
		"11 min\tmail\tshort\tgw-1\t-",
	}
	b := &watchFrame{columns: 100}
	if err := printTableFittedToTerminal(b, lines...); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(b.String()) {
		if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 100 {
			t.Errorf("a line of the table has %d columns, want at most 100: %s", n, line)
		}
	}
	if got := b.String(); !strings.Contains(got, key) || !strings.Contains(got, "the bank says that i…") {
		t.Errorf("the table in 100 columns is\n%s\nwant the key whole and the reason cut", got)
	}
	narrow := strings.Join(truncateCellsToWidth(lines, 20), "\n")
	if !strings.Contains(narrow, key) || !strings.Contains(narrow, "payments") {
		t.Errorf("the table in 20 columns is\n%s\nwant the key and the namespace whole", narrow)
	}
}

func TestTimesAsPeopleSayThem(t *testing.T) {
	t.Parallel()
	for d, want := range map[time.Duration]string{
		-time.Second: "less than 1 s", 59 * time.Second: "59 s", 12*time.Minute + 40*time.Second: "12 min",
		3 * time.Hour: "3 h", 49 * time.Hour: "2 days",
	} {
		if got := humanDuration(d); got != want {
			t.Errorf("%v is %q, want %q", d, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", 3259: "3,259", 1234567: "1,234,567"} {
		if got := formatThousands(n); got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
	}
}

// With thousands of namespaces, a summary of them all would fill the screen.
func TestTheFirstLineStaysALine(t *testing.T) {
	t.Parallel()
	page := &uncertainPage{UncertainList: idem.UncertainList{Total: 2500}}
	for i := range 2500 {
		page.Namespaces = append(page.Namespaces, idem.UncertainNamespace{Name: fmt.Sprintf("team-%04d", i), Count: 1})
	}
	want := "2,500 uncertain: team-0000 1, team-0001 1, team-0002 1, team-0003 1, team-0004 1, and 2,495 more namespaces; oldest "
	if got := uncertainSummaryLine(page, time.Now()); !strings.HasPrefix(got, want) {
		t.Errorf("summary of 2,500 namespaces = %.200q, want it to begin with %q", got, want)
	}
}

const uncertainBody = `{"namespace":"payments","key":"order-0001","operation":"","status":"uncertain","attempt":1,` +
	`"version":1,"createdAt":"2026-01-01T00:00:00.000Z","uncertainSince":"2026-01-01T00:00:30.000Z","replays":0}`

// While no node responds, --watch shows the last frame and says how old it is.
func TestWatchKeepsTheLastFrame(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	var gone atomic.Bool
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Load() {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.WriteString(w, uncertainBody)
	}))
	defer node.Close()

	ctx, interrupt := context.WithCancel(t.Context())
	var stdout, stderr syncBuffer
	a := &app{stdin: strings.NewReader(""), stdout: &stdout, stderr: &stderr}
	code := make(chan int, 1)
	go func() {
		code <- a.run(ctx, "key", "get", "order-0001", "-n", "payments", "--watch", "--endpoints", node.URL)
	}()
	shown := func(want string) func() error {
		return func() error {
			if got := stdout.String(); !strings.Contains(got, want) {
				return fmt.Errorf("printed %q, not %q", got, want)
			}
			return nil
		}
	}

	waitUntilNoError(t, "--watch prints the first frame", shown("order-0001"))
	gone.Store(true)
	waitUntilNoError(t, "--watch marks the frame as old", shown(" OLD: no node responded"))
	last := stdout.String()
	if !strings.Contains(last[strings.LastIndex(last, " OLD: "):], "order-0001") {
		t.Errorf("--watch without a node printed %q, want the last frame below the warning", last)
	}

	interrupt()
	if got := nodetest.Receive(t, code); got != exitOK {
		t.Errorf("--watch after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
	}
}

// A frame replaces the one before, and takes no more rows than the screen has.
func TestWatchFramesFitTheScreen(t *testing.T) {
	t.Parallel()
	var out syncBuffer
	a := &app{stdout: &out}
	if err := a.drawWatchFrame("one\n"+strings.Repeat("x", 25)+"\nthree\nfour\nfive\n", 10, 7); err != nil {
		t.Fatal(err)
	}
	want := "\x1b[Hone\x1b[K\n" + strings.Repeat("x", 25) + "\x1b[K\nthree\x1b[K\n...\x1b[K\n\x1b[J"
	if got := out.String(); got != want {
		t.Errorf("drew %q, want %q", got, want)
	}
}
