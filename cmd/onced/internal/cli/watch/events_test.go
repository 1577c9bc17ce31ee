package watch

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/clitest"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/lab/testio"
)

// startEventStreamNode sends the lines to each caller, and then ends the stream or keeps it open.
func startEventStreamNode(t *testing.T, ends bool, lines string) (url string, after chan string) {
	after = make(chan string, 10)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after <- r.URL.RawQuery + " after " + r.Header.Get("Last-Event-ID")
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, lines)
		w.(http.Flusher).Flush()
		if !ends {
			<-r.Context().Done()
		}
	}))
	t.Cleanup(s.Close)
	return s.URL, after
}

// When a node goes away the next one is asked for what came after the last event, and
// events that were missed all the same are reported.
func TestEventsResumeAtAnotherNode(t *testing.T) {
	t.Parallel()
	first, asked := startEventStreamNode(t, true, ": hello\n\n"+
		"id: 7-0\nevent: uncertain\ndata: {\"id\":\"7-0\",\"time\":\"2026-03-03T03:12:04Z\","+
		"\"kind\":\"uncertain\",\"namespace\":\"payments\",\"key\":\"order-7\","+
		"\"operation\":\"charges.create\",\"count\":1}\n\n"+
		"id: 8-0\nevent: leader\ndata: {\"id\":\"8-0\",\"kind\":") // cut off
	second, askedNext := startEventStreamNode(t, false, "event: gap\ndata: {\"missed\":1200}\n\n"+
		"id: 9-0\nevent: leader\ndata: {\"id\":\"9-0\",\"time\":\"2026-03-03T03:12:05Z\",\"kind\":\"leader\",\"detail\":\"n2 leads\"}\n\n")

	for _, format := range []struct{ name, want string }{
		{"text", "2026-03-03T03:12:04Z  uncertain  payments order-7, charges.create\n" +
			"MISSED: 1,200 events. See onced uncertain for keys that need an operator, and onced audit for operators' actions\n" +
			"2026-03-03T03:12:05Z  leader     n2 leads\n"},
		{"json", `{"id":"7-0","time":"2026-03-03T03:12:04Z","kind":"uncertain","namespace":"payments",` +
			`"key":"order-7","operation":"charges.create","count":1}` + "\n" +
			`{"kind":"gap","missed":1200}` + "\n" +
			`{"id":"9-0","time":"2026-03-03T03:12:05Z","kind":"leader","detail":"n2 leads"}` + "\n"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		var stdout, stderr testio.Buffer
		a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
		code := make(chan int, 1)
		go func() {
			code <- a.Run(ctx, program, "events", "-n", "payments", "--kind", "uncertain", "-o", format.name, "--endpoints", first+","+second)
		}()

		clitest.WaitUntilNoError(t, "events prints the events of both nodes", func() error {
			if got := stdout.String(); got != format.want {
				return fmt.Errorf("printed %q, want %q; %s", got, format.want, stderr.String())
			}
			return nil
		})

		interrupt()
		if got := nodetest.Receive(t, code); got != cli.ExitOK {
			t.Errorf("events after Ctrl-C: exit code %d, want 0: %s", got, stderr.String())
		}
		if got, want := nodetest.Receive(t, asked), "kind=uncertain&namespace=payments after "; got != want {
			t.Errorf("the first node was asked for %q, want %q", got, want)
		}
		if got, want := nodetest.Receive(t, askedNext), "kind=uncertain&namespace=payments after 7-0"; got != want {
			t.Errorf("the second node was asked for %q, want %q", got, want)
		}
	}
}

// A node that is cut off keeps its stream open and sends nothing, which would look like an idle cluster.
func TestEventsSwitchAwayFromANodeWithoutALeader(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const noLeader = "event: no_leader\ndata: {\"time\":\"2026-03-03T03:12:04Z\",\"kind\":\"no_leader\",\"detail\":\"no leader is known\"}\n\n"
	cutOff, _ := startEventStreamNode(t, false, noLeader)
	another, _ := startEventStreamNode(t, false, noLeader)
	whole, _ := startEventStreamNode(t, false, "id: 9-0\nevent: granted\ndata: {\"id\":\"9-0\",\"time\":\"2026-03-03T03:12:05Z\","+
		"\"kind\":\"granted\",\"namespace\":\"payments\",\"key\":\"order-0001\"}\n\n")
	ctx, interrupt := context.WithCancel(t.Context())
	var stdout, stderr testio.Buffer
	a := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr}
	code := make(chan int, 1)
	go func() { code <- a.Run(ctx, program, "events", "--endpoints", cutOff+","+another+","+whole) }()
	const want = "2026-03-03T03:12:04Z  no_leader  no leader is known\n2026-03-03T03:12:05Z  granted    payments order-0001\n"
	clitest.WaitUntilNoError(t, "events prints the event of the node that has a leader", func() error {
		if got := stdout.String(); got != want {
			return fmt.Errorf("printed %q, want %q", got, want)
		}
		return nil
	})
	interrupt()
	nodetest.Receive(t, code)
	if got, want := stderr.String(), "lost the stream from "+cutOff+", reconnecting: the node has no leader\n"; got != want {
		t.Errorf("said %q, want %q", got, want)
	}
}

// A refusal ends the command, which does not connect again.
func TestEventsDoNotReconnectAfterA403(t *testing.T) {
	t.Parallel()
	body := strings.NewReplacer("503", "403", "idempotency_unavailable", "idempotency_forbidden").Replace(clitest.UnavailableBody)
	node := clitest.NewFixedResponseNode(t, 403, body)
	if got := program.Run(t, nil, "", "events", "--endpoints", node.URL); got.Code != cli.ExitDenied || len(node.Paths) != 1 {
		t.Errorf("events after a 403: %+v with the calls %v, want exit code 8 after one call", got, node.Paths)
	}
}
