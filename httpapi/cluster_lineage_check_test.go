package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

func TestOnlyCallsForThisLineageAreServed(t *testing.T) {
	t.Parallel()
	const own, reserve = "3f5a01bc", `{"key":"order-0001"}`
	ts := startTestServer(t, func(o *Options) { o.Lineage = func() string { return own } })
	ts.assertStateUnchanged(func() {
		resp := ts.postOp("reserve", reserve, "Onced-Lineage", "0ther").
			wantProblem(421, idem.CodeWrongCluster).wantDetail(own).wantDetail("0ther")
		if resp.header.Get("Onced-Lineage") != own {
			t.Errorf("headers of a call refused for its lineage = %v, want Onced-Lineage %s", resp.header, own)
		}
		ts.postOp("batch", `{"operations":[{"op":"reserve","key":"order-0001"}]}`, "Onced-Lineage", "0ther").
			wantProblem(421, idem.CodeWrongCluster)
	})
	token := ts.postOp("reserve", reserve, "Onced-Lineage", own).wantStatus(201).stringAt("token")
	ts.postOp("commit", `{"key":"order-0001","token":"`+token+`"}`, "Onced-Lineage", "any").wantStatus(200)
	ts.postOp("reserve", reserve).wantStatus(200)
	ts.postOp("reserve", reserve, "Onced-Lineage", "0ther").wantProblem(421, idem.CodeWrongCluster) // no replay either
	if got := ts.request("GET", "/v1/cluster", "").wantStatus(200).stringAt("lineage"); got != own {
		t.Errorf("lineage in the cluster's status = %q, want %q", got, own)
	}
}

func TestEmptyNodeRefusesCallsThatNameALineage(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t, func(o *Options) { o.Lineage = func() string { return "" } })
	ts.assertStateUnchanged(func() {
		resp := ts.postOp("reserve", `{"key":"order-0001"}`, "Onced-Lineage", "3f5a01bc").
			wantProblem(503, idem.CodeUnavailable).wantDetail("no data")
		if _, has := resp.header["Onced-Lineage"]; has || resp.stringAt("applied") != "no" {
			t.Errorf("refusal by a node without data = %v %s, want no Onced-Lineage, and applied \"no\"",
				resp.header, resp.raw)
		}
	})
}
