package fsm

import "testing"

// The probe stays in the record until the outcome is known, also over a restart.
// Under onExpired rerun it is never stored: the service would answer for the
// earlier order.
func TestM_NoProbeUnderRerun(t *testing.T) {
	t.Parallel()
	g := newRig(t)
	asked := func(key string) *Command {
		c := reserve(key, "a")
		c.Probe = "http://shop/orders/7"
		return c
	}
	r := g.must(asked(key1)).Record
	if g.m = restored(t, snapshotOf(t, g.m)); g.rec(key1).Probe != "http://shop/orders/7" {
		t.Errorf("pending record after a snapshot: probe = %q, want the URL of the reserve", g.rec(key1).Probe)
	}
	if g.must(commit(key1, r.Token, "d")); g.rec(key1).Probe != "" {
		t.Error("a settled record still has its probe")
	}
	g.namespace("default", rerunBoth())
	if r := g.must(asked("order-00000002")).Record; r.Probe != "" {
		t.Error("a key that may be used again has a probe")
	}
}
