//go:build long

package chaos

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
)

// TestOperateFaults: each fault does what it says, under load, and nothing is lost.
func TestOperateFaults(t *testing.T) {
	injectEach(t, operateFaults)
}

func TestCommandFaults(t *testing.T) {
	faults, err := ParseFaults("commands")
	if err != nil || len(faults) != 3 {
		t.Fatalf("ParseFaults of the set commands = %v, error %v; want 3 faults", faults, err)
	}
	injectEach(t, faults)
}

func TestEncryptionFaults(t *testing.T) {
	injectEach(t, append(encryptionFaults, encryptionFaults...))
}

func injectEach(t *testing.T, faults []*Fault) {
	t.Parallel()
	l := newLab(t, 3, nil)
	if has(faults, keyFiles) {
		l.nodes.killAll()
		if err := errors.Join(l.rig.giveKeyFiles(), l.nodes.startAll(t.Context())); err != nil {
			t.Fatal(err)
		}
	}

	l.writing(func() {
		for _, f := range faults {
			l.moreAcks(20)
			hurt, err := f.Inject(t.Context(), l.rig, rand.New(rand.NewPCG(1, 1)))
			if err != nil {
				t.Errorf("injecting the fault %s failed: %v", f.Name, err)
				return
			}

			proof, err := hurt.heal(t.Context())
			if err != nil || proof == "" {
				t.Errorf("ending the fault %s: proof = %q, error = %v; want a proof of its effect", f.Name, proof, err)
				return
			}
			t.Log(f.Name, hurt.target, proof)
			if err := l.nodes.awaitReady(t.Context(), recoverTime, l.nodes.All...); err != nil {
				t.Error(err)
				return
			}
		}
	})

	l.kept()
}

// TestMaintenance compares the answer to "may this node be stopped?" with the
// truth: it must be no exactly if writes stop when the node is killed.
func TestMaintenance(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3, nil)
	rng := rand.New(rand.NewPCG(3, 3))
	for round := range 24 {
		all := l.nodes.All
		if round%4 > 1 { // with a fourth voter
			all = l.nodes.machines()
			if !l.nodes.Guest.running() {
				if err := l.nodes.admit(t.Context(), l.nodes.Guest); err != nil {
					t.Fatal(err)
				}
			}
		} else if l.nodes.Guest.running() {
			if err := l.nodes.dismiss(t.Context(), l.nodes.Guest); err != nil {
				t.Fatal(err)
			}
		}

		order := rng.Perm(len(all))
		n, asked, missing := all[order[0]], all[order[1]], all[order[2]]
		if round%2 == 1 {
			missing.kill()
		}
		_, err := l.nodes.get(t.Context(), asked, "/v1/cluster/maintenance?node="+n.ID)
		if err != nil && !strings.HasPrefix(err.Error(), "412 ") {
			t.Fatalf("maintenance check for %s: %v, want status 200 or 412", n.ID, err)
		}

		n.kill()
		goesOn := l.writes(asked)
		if err == nil && !goesOn {
			soon(t, "writes go on without "+n.ID+", as the maintenance check promised",
				func() bool { return l.writes(asked) })
		}
		if err != nil && goesOn {
			t.Errorf("writes go on without %s, but the maintenance check refused its stop: %v", n.ID, err)
		}
		t.Logf("%d votes, %s missing: %v, without %s: %v, %v", len(all), missing.ID, round%2 == 1, n.ID, goesOn, err)

		for _, x := range all {
			if !x.running() {
				if err := l.nodes.start(x); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := l.nodes.awaitReady(t.Context(), recoverTime, all...); err != nil {
			t.Fatal(err)
		}
	}
}

// writes reports whether a node gets a write decided within the time for a call.
func (l *lab) writes(n *Node) bool {
	rng := rand.New(rand.NewPCG(rand.Uint64(), 0))
	o := &Op{NS: "orders", Key: newKey(rng, 1, true), Kind: Reserve, Request: "a|", AttemptID: newAttempt(rng)}
	return l.caller.Do(l.t.Context(), n, o) == nil && o.grants()
}
