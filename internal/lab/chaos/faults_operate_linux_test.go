//go:build long

package chaos

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// TestOperatorFaultsTakeEffectAndLoseNothing: each fault does what it says, under load, and nothing is lost.
func TestOperatorFaultsTakeEffectAndLoseNothing(t *testing.T) {
	assertFaultsLoseNoOutcome(t, operatorFaults)
}

func TestCommandFaultsTakeEffectAndLoseNothing(t *testing.T) {
	faults, err := ParseFaults("commands")
	if err != nil || len(faults) != 3 {
		t.Fatalf("ParseFaults of the set commands = %v, error %v; want 3 faults", faults, err)
	}
	assertFaultsLoseNoOutcome(t, faults)
}

func TestEncryptionFaultsTakeEffectAndLoseNothing(t *testing.T) {
	assertFaultsLoseNoOutcome(t, append(encryptionFaults, encryptionFaults...))
}

func TestRestartsAndAWipeTakeEffectAndLoseNothing(t *testing.T) {
	faults, err := ParseFaults("restart,rolling,stop-all,wipe")
	if err != nil {
		t.Fatal(err)
	}
	assertFaultsLoseNoOutcome(t, faults)
}

func assertFaultsLoseNoOutcome(t *testing.T, faults []*Fault) {
	t.Parallel()
	for name, test := range effectTestByFault {
		if test == t.Name() && !slices.ContainsFunc(faults, func(f *Fault) bool { return f.Name == name }) {
			t.Errorf("the fault %s is credited to this test, which does not inject it", name)
		}
	}

	tc := startTestCluster(t, 3, nil)
	if anyFaultNeeds(faults, needsKeyFiles) {
		tc.nodes.killAll()
		if err := errors.Join(tc.faultEnv.createKeyFiles(), tc.nodes.startAll(t.Context())); err != nil {
			t.Fatal(err)
		}
	}

	tc.withWriteLoad(func() {
		for _, f := range faults {
			tc.awaitMoreAcks(20)
			fault, err := f.Inject(t.Context(), tc.faultEnv, rand.New(rand.NewPCG(1, 1)))
			if err != nil {
				t.Errorf("injecting the fault %s failed: %v", f.Name, err)
				return
			}

			proof, err := fault.heal(t.Context())
			if err != nil || proof == "" {
				t.Errorf("ending the fault %s: proof = %q, error = %v; want a proof of its effect", f.Name, proof, err)
				return
			}
			t.Log(f.Name, fault.target, proof)
			if err := tc.nodes.awaitReady(t.Context(), recoveryTimeout, tc.nodes.All...); err != nil {
				t.Error(err)
				return
			}
		}
	})

	tc.assertNoOutcomeLost()
}

// TestMaintenanceCheckPredictsIfWritesGoOn compares the answer to "may this node be stopped?" with the
// truth: it must be no exactly if writes stop when the node is killed.
func TestMaintenanceCheckPredictsIfWritesGoOn(t *testing.T) {
	t.Parallel()
	tc := startTestCluster(t, 3, nil)
	rng := rand.New(rand.NewPCG(3, 3))
	for round := range 24 {
		all := tc.nodes.All
		if round%4 > 1 { // with a fourth voter
			all = tc.nodes.allWithSpare()
			if !tc.nodes.Spare.running() {
				if err := tc.nodes.addMember(t.Context(), tc.nodes.Spare); err != nil {
					t.Fatal(err)
				}
			}
		} else if tc.nodes.Spare.running() {
			if err := tc.nodes.removeMember(t.Context(), tc.nodes.Spare); err != nil {
				t.Fatal(err)
			}
		}

		order := rng.Perm(len(all))
		n, asked, missing := all[order[0]], all[order[1]], all[order[2]]
		if round%2 == 1 {
			missing.kill()
		}
		// On a busy machine a running node can miss the check's ping, and is then rightly not counted.
		var err error
		waitUntil(t, "the maintenance check counts all running nodes", func() bool {
			_, err = tc.nodes.httpGet(t.Context(), asked, "/v1/cluster/maintenance?node="+n.ID)
			if err != nil && !strings.HasPrefix(err.Error(), "412 ") {
				t.Fatalf("maintenance check for %s: %v, want status 200 or 412", n.ID, err)
			}
			return err == nil || !slices.ContainsFunc(all, func(x *Node) bool {
				return x.running() && strings.Contains(err.Error(), "; "+x.ID+" does not respond")
			})
		})

		n.kill()
		goesOn := tc.canWriteThrough(asked)
		if err == nil && !goesOn {
			waitUntil(t, "writes go on without "+n.ID+", as the maintenance check promised",
				func() bool { return tc.canWriteThrough(asked) })
		}
		if err != nil && goesOn {
			t.Errorf("writes go on without %s, but the maintenance check refused its stop: %v", n.ID, err)
		}
		t.Logf("%d votes, %s missing: %v, without %s: %v, %v", len(all), missing.ID, round%2 == 1, n.ID, goesOn, err)

		for _, x := range all {
			if !x.running() {
				if err := tc.nodes.start(x); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := tc.nodes.awaitReady(t.Context(), recoveryTimeout, all...); err != nil {
			t.Fatal(err)
		}
	}
}

// canWriteThrough reports whether a node gets a write decided within the time for a call.
func (tc *testCluster) canWriteThrough(n *Node) bool {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	o := &Op{NS: "orders", Key: newKey(rng, 1, true), Kind: Reserve, Request: "a|", AttemptID: newAttemptID(rng)}
	return tc.caller.Do(tc.t.Context(), n, o) == nil && o.wasGranted()
}
