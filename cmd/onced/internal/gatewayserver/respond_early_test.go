package gatewayserver

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/oncedtest"
)

func TestRespondEarly_IsInheritedOnlyWhereItCanApply(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]bool{
		"": true, "respond-early = false": false, "redrive-for = '1h'": false, "preset = 'trading-webhook'": false,
		"preset = 'webhook'\nkey = ['body:/id']": false,
	} {
		c, err := loadCompleteConfigText(t, paymentRoute+settings, append([]string{"respond-early", "true"}, flagsOfAServedFile...)...)
		if err != nil {
			t.Fatalf("--respond-early beside a route with %q: %v", settings, err)
		}
		if summary := describeRules(c.rules); c.rules[0].RespondEarly != want || strings.Contains(summary, "respond-early") != want {
			t.Errorf("route with %q: RespondEarly = %t in %s, want %t", settings, c.rules[0].RespondEarly, summary, want)
		}
	}
}

func TestRespondEarly_IsRefusedInARouteThatCannotHaveIt(t *testing.T) {
	t.Parallel()
	for _, settings := range []string{"redrive-for = '1h'", "preset = 'trading-webhook'", "preset = 'webhook'\nkey = ['body:/id']"} {
		_, err := loadCompleteConfigText(t, paymentRoute+"respond-early = true\n"+settings, flagsOfAServedFile...)
		if err == nil || !strings.Contains(err.Error(), "line 1: respond-early: ") {
			t.Errorf("respond-early with %q: error = %v, want a refusal with the route's line", settings, err)
		}
	}
}

func TestRespondEarly_FreesTheConnectionAndDelaysTheStop(t *testing.T) {
	t.Parallel()
	cluster, resumed := oncedtest.New(t), make(chan struct{})
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/commit") {
			nodetest.Receive(t, resumed)
		}
		cluster.ServeHTTP(w, r)
	})
	g := startGateway(t, startBackendsAndLoadConfig(t, node, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "receipt")
	}, "respond-early = true"))
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()

	conn, err := net.Dial("tcp", g.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	responses := bufio.NewReader(conn)
	for _, c := range []struct{ method, outcome string }{{"POST", "recording"}, {"GET", ""}} {
		fmt.Fprintf(conn, "%s /pay HTTP/1.1\r\nHost: shop\r\nIdempotency-Key: order-0001\r\n\r\n", c.method)
		res, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(res.Body); string(body) != "receipt" || res.Header.Get("Onced-Outcome") != c.outcome {
			t.Fatalf("%s while the commit is held back: %v %q, %v; want the receipt with the outcome %q", c.method, res.Header, body, err, c.outcome)
		}
	}

	metrics := g.fetchMetrics()
	for _, line := range []string{
		"onced_gateway_unrecorded_outcomes 1", "onced_gateway_overdue_outcomes 0",
		`onced_gateway_requests_total{code="",outcome="recording",route="/*"} 1`,
	} {
		if !strings.Contains(metrics, line+"\n") {
			t.Errorf("while the commit is held back, /metrics lacks the line %s", line)
		}
	}

	g.stop()
	_, _ = responses.ReadByte() // until the gateway has closed the connection
	resume()
	if err := g.waitForExit(); err != nil {
		t.Errorf("Serve returned %v, want a clean stop", err)
	}
	if rec, err := cluster.Client().Get(t.Context(), client.GetRequest{Key: "order-0001"}); err != nil || rec.Status != "committed" {
		t.Errorf("record after the stop = %+v, %v; want it committed", rec, err)
	}
}
