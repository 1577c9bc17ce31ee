package httpapi

import (
	"testing"

	"github.com/onced/onced/idem"
)

func TestFinishingAnUpgradeRaisesTheLevelAndIsAudited(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	const path = "/v1/cluster/upgrade"
	ts.assertStateUnchanged(func() {
		for body, says := range map[string]string{
			`{}`: "action", `{"action":"start"}`: "action", `{"action":"finish","level":9}`: "level", `{"action":"hold","actor":""}`: "actor",
			`{"action":"hold","reason":" "}`: "reason", ``: "body",
		} {
			ts.request("POST", path, body).wantProblem(400, idem.CodeInvalidRequest).wantDetail(says)
		}
		ts.node.withLock(func() { ts.node.upgrade.Detail = "upgrade n2, which runs v0.1" })
		ts.request("POST", path, `{"action":"finish"}`).
			wantProblem(409, idem.CodeUpgradeNeeded).wantDetail("upgrade n2, which runs v0.1")
	})

	ts.node.withLock(func() { ts.node.upgrade.Possible = 2 })
	ts.request("POST", path, `{"action":"hold"}`).wantStatus(200)
	if resp := ts.request("POST", path, `{"action":"finish","actor":"ada","reason":"all are new"}`).
		wantStatus(200); resp.valueAt("active") != 1.0 || resp.valueAt("held") != false {
		t.Errorf("finishing the upgrade = %s, want the status that the node reports: active 1, not held", resp.raw)
	}
	if m := ts.node.machine; m.Level() != 2 || m.LevelHeld() {
		t.Errorf("after finishing the upgrade: level = %d, held = %v, want 2 and false", m.Level(), m.LevelHeld())
	}

	resp := ts.request("GET", "/v1/audit", "").wantStatus(200)
	if last := resp.valueAt("entries").([]any)[1].(map[string]any); last["action"] != "level" ||
		last["actor"] != "ada" || last["reason"] != "all are new" {
		t.Errorf("audit trail = %s, want a second entry \"level\" with ada and her reason", resp.raw)
	}
}
