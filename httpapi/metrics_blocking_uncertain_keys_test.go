package httpapi

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// blocksFor checks the gauge in whole minutes. -1 means that it is absent.
func (e *edge) blocksFor(t *testing.T, minutes float64) {
	t.Helper()
	got := -1.0
	if m := regexp.MustCompile(`(?m)^onced_blocking_uncertain_seconds\S* (\S+)$`).FindStringSubmatch(e.do("GET", "/metrics", "").ok(200).raw); m != nil {
		seconds, _ := strconv.ParseFloat(m[1], 64)
		got = math.Round(seconds / 60)
	}
	if got != minutes {
		t.Errorf("onced_blocking_uncertain_seconds = %v minutes, want %v (-1 means absent)", got, minutes)
	}
}

func TestBlockingKeysAreThoseThatSomebodyRetries(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	first := e.post("reserve", `{"key":"order-0001","lease":"1s"}`).ok(201).str("token")
	second := e.post("reserve", `{"key":"order-0002","lease":"1s"}`).ok(201).str("token")
	e.post("reserve", `{"key":"order-0001"}`).ok(409) // in flight
	e.blocksFor(t, -1)
	e.node.advance(time.Minute)
	e.post("reserve", `{"key":"order-0001"}`).ok(409)
	e.node.advance(19 * time.Minute)
	e.post("commit", `{"key":"order-0001","token":"`+second+`"}`).ok(409)
	e.blocksFor(t, 1) // nobody has come back since

	e.post("reserve", `{"key":"order-0001","request":"another card"}`).ok(422)
	e.blocksFor(t, 20)
	e.node.advance(10 * time.Minute)
	e.post("batch", `{"operations":[{"op":"reserve","key":"order-0002"}]}`).ok(200)
	for i := range 2 * maxBlockingKeysPerLabel { // ordinary errors, each retried at once
		body := fmt.Sprintf(`{"key":"error-%04d","lease":"1s"}`, i)
		e.post("reserve", body).ok(201)
		e.node.advance(2 * time.Second)
		e.post("reserve", body).ok(409)
	}
	e.blocksFor(t, 30)

	e.post("resolve", `{"key":"order-0002","token":"`+second+`","verdict":"not_applied","reason":"r","actor":"a"}`).ok(200)
	e.post("reserve", `{"key":"order-0002","lease":"1s"}`).ok(201)
	e.node.advance(time.Minute) // the new attempt is uncertain too, and nobody waits for it
	e.blocksFor(t, 20)
	e.post("commit", `{"key":"order-0001","token":"`+first+`"}`).ok(200)
	e.blocksFor(t, 0)
}

func TestAKeyThatARetrySettlesBlocksNobody(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.namespace("jobs", `{"onLeaseExpiry":"rerun"}`)
	e.do("POST", "/v1/namespaces/jobs/reserve", `{"key":"job-00001","lease":"1s"}`).ok(201)
	e.post("reserve", `{"key":"order-0001","lease":"1s","redriveFor":"1h"}`).ok(201)
	e.node.advance(20 * time.Minute)
	e.do("POST", "/v1/namespaces/jobs/reserve", `{"key":"job-00001","request":2}`).ok(422)
	e.post("reserve", `{"key":"order-0001","request":2}`).ok(422)
	e.blocksFor(t, -1)
	e.node.advance(45 * time.Minute)
	e.post("reserve", `{"key":"order-0001","redriveFor":"1h"}`).ok(409)
	e.blocksFor(t, 5) // since the end of the window
}
