package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

func TestOnlyCallsForThisLineageAreServed(t *testing.T) {
	t.Parallel()
	const own, reserve = "3f5a01bc", `{"key":"order-0001"}`
	e := newEdge(t, func(o *Options) { o.Lineage = func() string { return own } })
	e.unchanged(func() {
		g := e.post("reserve", reserve, "Onced-Lineage", "0ther").problem(421, idem.CodeWrongCluster).says(own).says("0ther")
		if g.header.Get("Onced-Lineage") != own {
			t.Errorf("headers of a call refused for its lineage = %v, want Onced-Lineage %s", g.header, own)
		}
		e.post("batch", `{"operations":[{"op":"reserve","key":"order-0001"}]}`, "Onced-Lineage", "0ther").problem(421, idem.CodeWrongCluster)
	})
	token := e.post("reserve", reserve, "Onced-Lineage", own).ok(201).str("token")
	e.post("commit", `{"key":"order-0001","token":"`+token+`"}`, "Onced-Lineage", "any").ok(200)
	e.post("reserve", reserve).ok(200)
	e.post("reserve", reserve, "Onced-Lineage", "0ther").problem(421, idem.CodeWrongCluster) // no replay either
	if got := e.do("GET", "/v1/cluster", "").ok(200).str("lineage"); got != own {
		t.Errorf("lineage in the cluster's status = %q, want %q", got, own)
	}
}

func TestANodeWithoutDataServesNoCallerThatKnowsItsCluster(t *testing.T) {
	t.Parallel()
	e := newEdge(t, func(o *Options) { o.Lineage = func() string { return "" } })
	e.unchanged(func() {
		g := e.post("reserve", `{"key":"order-0001"}`, "Onced-Lineage", "3f5a01bc").problem(503, idem.CodeUnavailable).says("no data")
		if _, has := g.header["Onced-Lineage"]; has || g.str("applied") != "no" {
			t.Errorf("refusal by a node without data = %v %s, want no Onced-Lineage, and applied \"no\"", g.header, g.raw)
		}
	})
}
