package gatewayserver

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

// eventStreamHandler starts an event stream, and ends it with a second event when end is closed.
func eventStreamHandler(end <-chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintln(w, "first")
		w.(http.Flusher).Flush()
		select {
		case <-end:
			fmt.Fprintln(w, "last")
		case <-r.Context().Done():
		}
	}
}

func TestStop_EndsOnlyUnguardedStreams(t *testing.T) {
	t.Parallel()
	end := make(chan struct{})
	g := startGateway(t, startBackendsAndLoadConfig(t, oncedtest.New(t), eventStreamHandler(end), ""))
	browser, guarded := g.openEventStream("GET", "/events"), g.openEventStream("POST", "/export")
	g.stop()
	if rest, err := io.ReadAll(browser); err == nil {
		t.Errorf("a stream that was cut looks complete: %q", rest)
	}
	close(end)
	if rest, err := io.ReadAll(guarded); string(rest) != "last\n" || err != nil {
		t.Errorf("rest of the guarded stream after the stop = %q, %v; want its last event", rest, err)
	}
	if err := g.waitForExit(); err != nil || g.logContains("closing the connections") {
		t.Errorf("Serve returned %v, want a clean stop that closes no connection by force:\n%s", err, &g.log)
	}
}

func TestStop_WaitsForARequestWithinItsUpstreamTimeout(t *testing.T) {
	t.Parallel()
	arrived, end := make(chan struct{}), make(chan struct{})
	c := startBackendsAndLoadConfig(t, oncedtest.New(t), func(w http.ResponseWriter, _ *http.Request) {
		close(arrived)
		nodetest.Receive(t, end)
		w.WriteHeader(201)
	}, `upstream-timeout = "2m"`)
	c.minDrainTime = time.Millisecond
	g := startGateway(t, c)
	go func() {
		nodetest.Receive(t, arrived)
		g.stop()
		<-time.After(300 * time.Millisecond) // the work outlasts minDrainTime
		close(end)
	}()
	res, err := g.sendKeyedRequest("POST", "/payout")
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if err := g.waitForExit(); err != nil || res.StatusCode != 201 || res.Header.Get("Onced-Outcome") != "committed" {
		t.Errorf("stop during a slow request: Serve returned %v, response %d %v; want nil, and 201 committed",
			err, res.StatusCode, res.Header)
	}
}
