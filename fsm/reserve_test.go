package fsm

import "testing"

// The probe stays in the record until the outcome is known, also over a restart.
// Under onExpired rerun it is never stored: the service would answer for the
// earlier order.
func TestM_NoProbeUnderRerun(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	reserveWithProbe := func(key string) *Command {
		c := reserveCmd(key, "a")
		c.Probe = "http://shop/orders/7"
		return c
	}
	r := tm.mustApply(reserveWithProbe(key1)).Record
	if tm.m = loadSnapshot(t, snapshotOf(t, tm.m)); tm.mustGetRecord(key1).Probe != "http://shop/orders/7" {
		t.Errorf("pending record after a snapshot: probe = %q, want the URL of the reserve", tm.mustGetRecord(key1).Probe)
	}
	if tm.mustApply(commitCmd(key1, r.Token, "d")); tm.mustGetRecord(key1).Probe != "" {
		t.Error("a settled record still has its probe")
	}
	tm.putNamespace("default", rerunPolicy())
	if r := tm.mustApply(reserveWithProbe("order-00000002")).Record; r.Probe != "" {
		t.Error("a key that may be used again has a probe")
	}
}
