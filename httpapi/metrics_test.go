package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
)

// The thousand most used namespaces have series of their own. The others share one,
// whose value never decreases.
func TestOnlyTheBusiestNamespacesHaveTheirOwnMetrics(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	m := ts.srv.metrics
	count := func(namespace string, times int) {
		for range times {
			m.countResponse("reserve", "reserved", namespace)
		}
	}
	for i := range fsm.NamespacesApart + 500 { // and the default namespace
		name := fmt.Sprintf("team-%04d", i)
		m.namespaces.add(name)
		count(name, 2)
	}

	series := func(namespace string) string {
		for line := range strings.Lines(ts.request("GET", "/metrics", "").wantStatus(200).raw) {
			if strings.HasPrefix(line, `onced_requests_total{namespace="`+namespace+`",operation="reserve"`) {
				return strings.TrimSpace(line[strings.LastIndexByte(line, ' '):])
			}
		}
		return ""
	}
	if own, last, others := series("team-0000"), series("team-1499"), series("_other"); own != "2" || last != "" ||
		others != "1002" {
		t.Errorf("requests of the first namespace = %q, of the last = %q, of _other = %q, want 2, none and 1002",
			own, last, others)
	}

	count("team-1499", 50)
	if others := series("_other"); others != "1052" { // scraping /metrics also runs rank
		t.Errorf("requests of _other after 50 more = %q, want 1052", others)
	}
	count("team-1499", 3)
	if last, others := series("team-1499"), series("_other"); last != "3" || others != "1052" {
		t.Errorf("requests of the busiest namespace = %q, of _other = %q, want 3 and 1052", last, others)
	}

	if n := strings.Count(ts.request("GET", "/metrics", "").wantStatus(200).raw,
		`operation="reserve",outcome="reserved"}`); n != fsm.NamespacesApart && n != fsm.NamespacesApart+1 {
		t.Errorf("the metrics have %d series of reserves, want %d or one more", n, fsm.NamespacesApart)
	}

	m.forgetNamespace("team-1499")
	if last := series("team-1499"); last != "" {
		t.Errorf("a deleted namespace still has a series, with the value %q", last)
	}
}

// The number of series is limited: callers cannot create any.
func TestMetricsCountRequestsWithoutCallerChosenLabels(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("known", `{}`)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).wantStatus(201)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"metric-key-0001"}`).wantStatus(409)
	ts.request("POST", "/v1/namespaces/known/reserve", `{"key":"x"}`).wantStatus(400)
	ts.request("POST", "/v1/namespaces/known/batch",
		`{"operations":[{"op":"reserve","key":"metric-key-0002"},{"op":"x"}]}`).wantStatus(200)

	for _, ns := range []string{"made-up-1", "made-up-2"} {
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"metric-key-0001"}`).wantStatus(404)
		ts.request("POST", "/v1/namespaces/"+ns+"/reserve", `{"key":"x"}`).wantStatus(400)
		ts.request("GET", "/v1/namespaces/"+ns+"/records", "").wantStatus(404)
	}
	ts.request("PUT", "/v1/namespaces/made-up-3", `{"lease":"2h"}`).wantStatus(400)
	ts.request("PUT", "/v1/namespaces/made-up-4", `{}`, "If-Match", `"1"`).wantStatus(412)
	ts.request("PUT", "/v1/namespaces/made-up-4", `{"surprise":1}`).wantStatus(400)
	ts.request("DELETE", "/v1/namespaces/made-up-4", "").wantStatus(404)
	ts.request("BREW", "/made/up", "").wantStatus(404)

	ts.putNamespace("brief", `{}`)
	ts.request("DELETE", "/v1/namespaces/brief", "").wantStatus(204)
	ts.request("POST", "/v1/namespaces/brief/reserve", `{"key":"x"}`).wantStatus(400) // no longer a label

	text := ts.request("GET", "/metrics", "").wantStatus(200).raw
	for _, line := range []string{
		`onced_requests_total{namespace="known",operation="reserve",outcome="reserved"} 2`,
		`onced_requests_total{namespace="known",operation="reserve",outcome="idempotency_in_flight"} 1`,
		`onced_requests_total{namespace="known",operation="reserve",outcome="idempotency_key_invalid"} 1`,
		`onced_requests_total{namespace="known",operation="batch",outcome="batch"} 1`,
		`onced_requests_total{namespace="",operation="reserve",outcome="namespace_not_found"} 2`,
		`onced_requests_total{namespace="",operation="unrouted",outcome="route_not_found"} 1`,
		`onced_request_duration_seconds_count{operation="reserve"} 8`,
		`onced_build_info{version="v0.0.0-test"} 1`,
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("the metrics lack the line %s", line)
		}
	}

	if strings.Contains(text, `{namespace="brief",operation="reserve"`) {
		t.Error("a deleted namespace is still a label")
	}
	if strings.Contains(text, "made-up") || strings.Contains(text, "BREW") || strings.Contains(text, "metric-key") {
		t.Error("a caller's text became a label")
	}
}

// The time that a call waits for another attempt is not part of its latency.
func TestLatencyMetricExcludesWaitingForAnotherAttempt(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.withLock(func() { ts.node.mutateDecision = func(d *fsm.Decision) { d.Parked = time.Hour } })
	ts.postOp("reserve", `{"key":"parked-key-0001","wait":"1s"}`).wantStatus(201)
	text := ts.request("GET", "/metrics", "").wantStatus(200).raw
	for _, line := range []string{`_sum{operation="reserve"} 0`, `_count{operation="reserve"} 1`} {
		if !strings.Contains(text, "onced_request_duration_seconds"+line+"\n") {
			t.Errorf("after a reserve that only waited, the metrics lack onced_request_duration_seconds%s", line)
		}
	}
}
