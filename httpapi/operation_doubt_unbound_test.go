package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

func TestReadsShowThatADoubtSaidUnbound(t *testing.T) {
	t.Parallel()
	ts := startServerAtTopFeatureLevel(t)
	ts.postOp("doubt", `{"key":"order-0001","token":"`+ts.reserveKey("order-0001", "attempt-0000000001")+`","unbound":true}`).wantStatus(200)
	got := decodeResponseAs[idem.Record](t, ts.request("GET", "/v1/namespaces/default/records/order-0001", "").wantStatus(200))
	if got.Status != "uncertain" || !got.Unbound {
		t.Errorf("record after a doubt with unbound = %+v, want it uncertain and unbound", got)
	}
}
