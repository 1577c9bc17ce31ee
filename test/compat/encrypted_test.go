//go:build long

package compat

import (
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// A cluster of 0.2.0 is upgraded, turns encryption on and rotates. The release's gateway and
// exec, and with them its Go client, notice nothing.
func TestReleasedProgramsWithEncryption(t *testing.T) {
	eachRelease(t, func(r release) bool { return r.since("0.2.0") && !r.since("0.3.0") }, func(t *testing.T, r release) {
		released, today := r.onced(t), nodetest.Onced(t)
		s := newSite(t, r, nodetest.FreeBlock(t)).configure()
		s.start(released, 1, 2, 3)
		s.makeNamespaces()
		inClear, _ := s.guarded(released, func(name string) bool { return name == "json" })
		s.kill()

		keys := run(t, today, "encryption", "keygen")
		s.write("keys", keys)
		for n := 1; n <= 3; n++ {
			s.launch(today, n, "--encryption-key-file", s.path("keys"))
		}
		for n := 1; n <= 3; n++ {
			s.await(n)
		}
		nodetest.Eventually(t, "the upgrade is finished", func() bool {
			return send("POST", s.url(1)+"/v1/cluster/upgrade", `{"action":"finish"}`, "Authorization", "Bearer "+adminToken).Status == 200
		})

		activate := []string{"encryption", "activate", "--wait", "1m", "--endpoints", s.url(1), "--token-file", s.path("token")}
		run(t, today, activate...)
		all, effects := s.guarded(released, func(string) bool { return true })
		if effects != len(all)-len(inClear) {
			t.Errorf("after activating encryption: %d effects, want %d, one for each new key",
				effects, len(all)-len(inClear))
		}

		s.write("keys", keys+run(t, today, "encryption", "keygen"))
		run(t, today, activate...)
		needed := s.call("GET", "cluster", "")["encryption"].(object)["keys"].([]any)
		if needed[0].(object)["neededUntil"] == nil && needed[1].(object)["neededUntil"] == nil {
			t.Errorf("no response was encrypted: %v", needed)
		}

		s.retries(released, inClear)
		s.retries(released, all)
		s.retries(today, all)
	})
}
