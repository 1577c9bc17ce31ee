package httpapi

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// assertBlockingUncertainGauge checks the gauge in whole minutes. -1 means that it is absent.
func (ts *testServer) assertBlockingUncertainGauge(t *testing.T, minutes float64) {
	t.Helper()
	got := -1.0
	if m := regexp.MustCompile(`(?m)^onced_blocking_uncertain_seconds\S* (\S+)$`).
		FindStringSubmatch(ts.request("GET", "/metrics", "").wantStatus(200).raw); m != nil {
		seconds, _ := strconv.ParseFloat(m[1], 64)
		got = math.Round(seconds / 60)
	}
	if got != minutes {
		t.Errorf("onced_blocking_uncertain_seconds = %v minutes, want %v (-1 means absent)", got, minutes)
	}
}

func TestBlockingGaugeTracksOnlyRetriedUncertainKeys(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	first := ts.postOp("reserve", `{"key":"order-0001","lease":"1s"}`).wantStatus(201).stringAt("token")
	second := ts.postOp("reserve", `{"key":"order-0002","lease":"1s"}`).wantStatus(201).stringAt("token")
	ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(409) // in flight
	ts.assertBlockingUncertainGauge(t, -1)
	ts.node.advanceClock(time.Minute)
	ts.postOp("reserve", `{"key":"order-0001"}`).wantStatus(409)
	ts.node.advanceClock(19 * time.Minute)
	ts.postOp("commit", `{"key":"order-0001","token":"`+second+`"}`).wantStatus(409)
	ts.assertBlockingUncertainGauge(t, 1) // nobody has come back since

	ts.postOp("reserve", `{"key":"order-0001","request":"another card"}`).wantStatus(422)
	ts.assertBlockingUncertainGauge(t, 20)
	ts.node.advanceClock(10 * time.Minute)
	ts.postOp("batch", `{"operations":[{"op":"reserve","key":"order-0002"}]}`).wantStatus(200)
	for i := range 2 * maxBlockingKeysPerLabel { // ordinary errors, each retried at once
		body := fmt.Sprintf(`{"key":"error-%04d","lease":"1s"}`, i)
		ts.postOp("reserve", body).wantStatus(201)
		ts.node.advanceClock(2 * time.Second)
		ts.postOp("reserve", body).wantStatus(409)
	}
	ts.assertBlockingUncertainGauge(t, 30)

	ts.postOp("resolve", `{"key":"order-0002","token":"`+second+`","verdict":"not_applied","reason":"r","actor":"a"}`).
		wantStatus(200)
	ts.postOp("reserve", `{"key":"order-0002","lease":"1s"}`).wantStatus(201)
	ts.node.advanceClock(time.Minute) // the new attempt is uncertain too, and nobody waits for it
	ts.assertBlockingUncertainGauge(t, 20)
	ts.postOp("commit", `{"key":"order-0001","token":"`+first+`"}`).wantStatus(200)
	ts.assertBlockingUncertainGauge(t, 0)
}

func TestBlockingGaugeIgnoresKeysThatARetryCanRerun(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.putNamespace("jobs", `{"onLeaseExpiry":"rerun"}`)
	ts.request("POST", "/v1/namespaces/jobs/reserve", `{"key":"job-00001","lease":"1s"}`).wantStatus(201)
	ts.postOp("reserve", `{"key":"order-0001","lease":"1s","redriveFor":"1h"}`).wantStatus(201)
	ts.node.advanceClock(20 * time.Minute)
	ts.request("POST", "/v1/namespaces/jobs/reserve", `{"key":"job-00001","request":2}`).wantStatus(422)
	ts.postOp("reserve", `{"key":"order-0001","request":2}`).wantStatus(422)
	ts.assertBlockingUncertainGauge(t, -1)
	ts.node.advanceClock(45 * time.Minute)
	ts.postOp("reserve", `{"key":"order-0001","redriveFor":"1h"}`).wantStatus(409)
	ts.assertBlockingUncertainGauge(t, 5) // since the end of the window
}
