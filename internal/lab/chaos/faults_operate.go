package chaos

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/idem"
)

// What operators do with a cluster, and what they should not do. Each ends with the
// same members as before.
var operateFaults = []*Fault{
	{Name: "join", About: "a new node joins, gets its vote, may lead, and is removed again", Inject: joinAndLeave},
	{Name: "joinkill", About: "a new node joins while one node, or itself, is killed and started again; then it is removed", Inject: joinUnderKills},
	{Name: "removeleader", About: "the leader removed while it runs, and added again with an empty disk", Inject: removeLeader},
	{Name: "olddata", About: "one node started on an old copy of its data: it must not take part", Fails: true, Inject: oldData},
	{Name: "renew", About: "the certificates of all nodes changed while they run", Needs: certificates, Inject: renew},
}

// change changes the members, and records when.
func (r *rig) change(ctx context.Context, f func(context.Context, *Node) error, n *Node) error {
	// If there is an election, the fault before caused it.
	if _, err := r.nodes.awaitLeader(ctx); err != nil {
		return err
	}
	from := r.history.now()
	err := f(ctx, n)
	r.changes = append(r.changes, [2]int64{from, r.history.now()})
	return err
}

func joinAndLeave(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	guest := r.nodes.Guest
	if err := r.change(ctx, r.nodes.admit, guest); err != nil {
		return nil, err
	}
	proof := "it got its vote"
	if rng.IntN(2) == 0 {
		if err := r.nodes.moveLeader(ctx, guest); err != nil {
			return nil, err
		}
		proof += ", led"
	}
	return &injured{
		target: guest.ID, hold: between(rng, 100*time.Millisecond, time.Second),
		heal: func(ctx context.Context) (string, error) {
			return proof + " and was removed", r.nodes.dismiss(ctx, guest)
		},
	}, nil
}

// joinUnderKills interrupts a membership change: it kills the leader, or the new
// node before that has all data.
func joinUnderKills(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	guest := r.nodes.Guest
	victim, leads := r.victim(ctx, rng)
	if rng.IntN(3) == 0 {
		victim, leads = guest, false
	}

	wait, down := between(rng, 0, time.Second), between(rng, 0, 500*time.Millisecond)
	killed := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		err := poll(ctx, func() (bool, error) { return guest.running(), nil })
		if err == nil {
			err = pause(ctx, wait)
		}
		if err == nil && victim != guest {
			victim.kill()
			err = errors.Join(pause(ctx, down), r.nodes.start(victim))
		} else if err == nil {
			victim.blame(func() bool { return true }) // whoever waits for the node starts it again
			victim.kill()
		}
		killed <- err
	}()

	if err := r.nodes.admit(ctx, guest); err != nil {
		return nil, err
	}
	if err := <-killed; err != nil {
		return nil, err
	}

	return &injured{
		target: guest.ID + "+" + victim.ID, leader: leads,
		heal: func(ctx context.Context) (string, error) {
			if err := r.nodes.awaitReady(ctx, recoverTime, append([]*Node{guest}, r.nodes.All...)...); err != nil {
				return "", err
			}
			return victim.ID + " was killed meanwhile, and it got its vote", r.nodes.dismiss(ctx, guest)
		},
	}, nil
}

// anew removes a node and adds it again with an empty disk.
func (r *rig) anew(ctx context.Context, n *Node) error {
	if err := r.change(ctx, r.nodes.dismiss, n); err != nil {
		return err
	}
	return r.change(ctx, r.nodes.admit, n)
}

func removeLeader(ctx context.Context, r *rig, _ *rand.Rand) (*injured, error) {
	struck := r.history.now()
	n, err := r.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.anew(ctx, n); err != nil {
		return nil, err
	}
	return &injured{
		struck: struck, target: n.ID, leader: true,
		heal: provedBy("it ended with 78, and got a vote with an empty disk"),
	}, nil
}

// provedBy returns the heal function of a fault that has already ended.
func provedBy(proof string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return proof, nil }
}

// oldData gives a node an old copy of its data, from before more keys were settled.
// Any node that has seen its newer log must refuse it, even if that is a single node that has
// just started.
func oldData(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	old, newest := filepath.Join(r.dir, n.ID+".old"), filepath.Join(r.dir, n.ID+".newest")
	defer os.RemoveAll(old)
	defer os.RemoveAll(newest)

	err := n.stop(ctx)
	if err == nil {
		err = copyPrivate(old, n.data())
	}
	if err == nil {
		err = r.nodes.start(n)
	}
	if err == nil {
		err = r.nodes.awaitReady(ctx, recoverTime, n)
	}
	if err == nil {
		err = r.furtherOn(ctx, n)
	}
	if err != nil {
		return nil, err
	}

	struck := r.history.now()
	n.kill()
	if err := errors.Join(copyPrivate(newest, n.data()), os.RemoveAll(n.data()), copyPrivate(n.data(), old)); err != nil {
		return nil, err
	}

	proof, err := r.leaveOne(ctx, n, rng)
	if err != nil {
		return nil, err
	}
	if err := r.nodes.start(n); err != nil {
		return nil, err
	}
	if err := n.refused("is an old copy"); err != nil {
		return nil, err
	}

	othersKeptRunning := true
	for _, other := range r.nodes.All {
		if other != n && !other.running() {
			othersKeptRunning = false
			// Nobody else can be removed until it answers.
			if err := errors.Join(r.nodes.start(other), r.nodes.awaitReady(ctx, recoverTime, other)); err != nil {
				return nil, err
			}
		}
	}

	if rng.IntN(2) == 0 {
		proof, err = proof+"; removed and added anew", r.anew(ctx, n)
	} else if err = errors.Join(os.RemoveAll(n.data()), copyPrivate(n.data(), newest)); err == nil {
		proof, err = proof+"; its newest data put back", r.nodes.start(n)
	}
	if err != nil {
		return nil, err
	}
	return &injured{struck: struck, target: n.ID, leader: leads, keepsMajority: othersKeptRunning, heal: provedBy(proof)}, nil
}

// furtherOn waits until every other node knows that n has more entries.
func (r *rig) furtherOn(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	var from uint64
	for _, other := range r.nodes.All {
		err := poll(ctx, func() (bool, error) {
			s, err := r.nodes.status(ctx, other)
			i := slices.IndexFunc(s.Nodes, func(x idem.NodeStatus) bool { return x.ID == n.ID })
			if err != nil || i < 0 {
				return false, nil
			}
			if from == 0 {
				from = s.Nodes[i].AppliedIndex
			}
			return s.Nodes[i].AppliedIndex >= from+50, nil
		})
		if err != nil {
			return fmt.Errorf("%s does not see %s get on: %w", other.ID, n.ID, err)
		}
	}
	return nil
}

// leaveOne chooses which other nodes run when n starts. Each case is equally likely: all of them,
// only one, or only one that was just restarted.
func (r *rig) leaveOne(ctx context.Context, n *Node, rng *rand.Rand) (proof string, err error) {
	others := slices.DeleteFunc(slices.Clone(r.nodes.All), func(x *Node) bool { return x == n })
	way, witness := rng.IntN(3), others[rng.IntN(len(others))]
	if way == 0 {
		return "refused by all", nil
	}
	for _, x := range others {
		if way == 2 || x != witness {
			if err := x.stop(ctx); err != nil {
				return "", err
			}
		}
	}
	if way == 2 {
		return "refused by " + witness.ID + ", which had just started", r.nodes.start(witness)
	}
	return "refused by " + witness.ID + " alone", nil
}

// renew creates new certificates, copies them over the old ones, and waits until
// both ports of every node show them.
func renew(_ context.Context, r *rig, _ *rand.Rand) (*injured, error) {
	struck := r.history.now()
	if err := command(r.nodes.binary, "init", "--renew", "--dir", r.nodes.folder); err != nil {
		return nil, err
	}
	for _, n := range r.nodes.All {
		if err := n.copyCertificates(r.nodes.folder); err != nil {
			return nil, err
		}
	}

	return &injured{struck: struck, target: "all", heal: func(ctx context.Context) (string, error) {
		for _, n := range r.nodes.All {
			tlsDir := filepath.Join(r.nodes.folder, n.ID, "tls")
			made, err := tls.LoadX509KeyPair(filepath.Join(tlsDir, "node.crt"), filepath.Join(tlsDir, "node.key"))
			if err != nil {
				return "", err
			}

			for _, address := range []string{n.HTTP, n.Peer} {
				err := poll(ctx, func() (bool, error) {
					shown, err := r.nodes.certificateAt(ctx, address)
					return err == nil && shown.Equal(made.Leaf), nil
				})
				if err != nil {
					return "", fmt.Errorf("%s does not show its new certificate at %s: %w", n.ID, address, err)
				}
			}
		}
		return fmt.Sprintf("%d nodes show new ones on both ports", len(r.nodes.All)), nil
	}}, nil
}
