package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
)

func TestShutdownDeadlineCoversTheSlowestRoute(t *testing.T) {
	t.Parallel()
	service := parseURLOrFail(t, startQuietServer(t, echoHostAndBody))
	gw := newTestGateway(t, gateway.Rule{Path: "/fast", Upstream: service},
		gateway.Rule{Upstream: service, Timeout: time.Hour, ConnectWait: time.Minute})
	gw.startServerAndClient(gw.guard.Proxy())
	stop := time.Now()
	allowed := func() time.Duration { return gw.guard.Deadline(stop).Sub(stop) }
	if got := allowed(); got != time.Hour+70*time.Second {
		t.Errorf("the shutdown deadline allows %s, want 1h1m10s for the slowest route", got)
	}
	gw.assertStatusAndCode(gw.post("/slow", "order-0001", ""), 200, "")
	if err := gw.guard.SetRules([]gateway.Rule{{Upstream: service}}); err != nil {
		t.Fatal(err)
	}
	if got := allowed(); got <= time.Hour+70*time.Second {
		t.Errorf("the shutdown deadline allows %s, want over 1h1m10s for a request sent during the stop by a removed route",
			got)
	}
}

func TestEndStreams_CutsAnyStreamAfterAGracePeriod(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	gw := startProxy(t, startQuietServer(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "{}")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}), gateway.Rule{})
	res, err := gw.httpClient.Get(gw.server.URL + "/watch")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	began := time.Now()
	gw.guard.EndStreams()
	if _, err := io.ReadAll(res.Body); err == nil || time.Since(began) < 10*time.Second {
		t.Errorf("after EndStreams the stream ended in %s with %v, want an error after at least 10 s",
			time.Since(began), err)
	}
}
