//go:build long

package compat

import (
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// A cluster of 0.2.0 is upgraded, turns encryption on and rotates. The release's gateway and
// exec, and with them its Go client, notice nothing.
func TestReleasedProgramsWorkWithEncryption(t *testing.T) {
	forEachRelease(t, func(r release) bool { return r.isAtLeast("0.2.0") && !r.isAtLeast("0.3.0") }, func(t *testing.T, r release) {
		released, today := r.buildOnced(t), nodetest.BuildOnced(t)
		d := newDeployment(t, r, nodetest.FreePortBlock(t)).writeConfigs()
		d.startAndAwaitNodes(released, 1, 2, 3)
		d.makeNamespaces()
		inClear, _ := d.callThroughGatewayAndExec(released, func(name string) bool { return name == "json" })
		d.killNodes()

		keys := mustRun(t, today, "encryption", "keygen")
		d.writeFile("keys", keys)
		for n := 1; n <= 3; n++ {
			d.launchNode(today, n, "--encryption-key-file", d.path("keys"))
		}
		for n := 1; n <= 3; n++ {
			d.awaitAndSelectNode(n)
		}
		nodetest.Eventually(t, "the upgrade is finished", func() bool {
			return sendRequest("POST", d.url(1)+"/v1/cluster/upgrade", `{"action":"finish"}`, "Authorization", "Bearer "+adminToken).Status == 200
		})

		activate := []string{"encryption", "activate", "--wait", "1m", "--endpoints", d.url(1), "--token-file", d.path("token")}
		mustRun(t, today, activate...)
		all, effects := d.callThroughGatewayAndExec(released, func(string) bool { return true })
		if effects != len(all)-len(inClear) {
			t.Errorf("after activating encryption: %d effects, want %d, one for each new key",
				effects, len(all)-len(inClear))
		}

		d.writeFile("keys", keys+mustRun(t, today, "encryption", "keygen"))
		mustRun(t, today, activate...)
		needed := d.mustCall("GET", "cluster", "")["encryption"].(jsonObject)["keys"].([]any)
		if needed[0].(jsonObject)["neededUntil"] == nil && needed[1].(jsonObject)["neededUntil"] == nil {
			t.Errorf("no response was encrypted: %v", needed)
		}

		d.assertRetriesReplay(released, inClear)
		d.assertRetriesReplay(released, all)
		d.assertRetriesReplay(today, all)
	})
}
