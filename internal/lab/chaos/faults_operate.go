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
var operatorFaults = []*Fault{
	{
		Name: "join", About: "a new node joins, gets its vote, may lead, and is removed again",
		Inject: joinAndLeave,
	},
	{
		Name: "joinkill", About: "a new node joins while one node, or itself, is killed and started again; then it is removed",
		Inject: joinWhileKillingANode,
	},
	{
		Name: "removeleader", About: "the leader removed while it runs, and added again with an empty disk",
		Inject: removeAndRejoinLeader,
	},
	{
		Name: "olddata", About: "one node started on an old copy of its data: it must not take part",
		StopsWrites: true, Inject: restartOnOldData,
	},
	{
		Name: "renew", About: "the certificates of all nodes changed while they run",
		Needs: needsTLS, Inject: renewCertificates,
	},
}

// runAndRecordMemberChange changes the members, and records when.
func (env *faultEnv) runAndRecordMemberChange(ctx context.Context, f func(context.Context, *Node) error, n *Node) error {
	// If there is an election, the fault before caused it.
	if _, err := env.nodes.awaitLeader(ctx); err != nil {
		return err
	}
	from := env.history.now()
	err := f(ctx, n)
	env.memberChanges = append(env.memberChanges, [2]int64{from, env.history.now()})
	return err
}

func joinAndLeave(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	spare := env.nodes.Spare
	if err := env.runAndRecordMemberChange(ctx, env.nodes.addMember, spare); err != nil {
		return nil, err
	}
	proof := "it got its vote"
	if rng.IntN(2) == 0 {
		if err := env.nodes.moveLeader(ctx, spare); err != nil {
			return nil, err
		}
		proof += ", led"
	}
	return &activeFault{
		target: spare.ID, duration: randomDuration(rng, 100*time.Millisecond, time.Second),
		heal: func(ctx context.Context) (string, error) {
			return proof + " and was removed", env.nodes.removeMember(ctx, spare)
		},
	}, nil
}

// joinWhileKillingANode interrupts a membership change: it kills the leader, or the new
// node before that has all data.
func joinWhileKillingANode(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	spare := env.nodes.Spare
	victim, leads := env.pickVictim(ctx, rng)
	if rng.IntN(3) == 0 {
		victim, leads = spare, false
	}

	wait, down := randomDuration(rng, 0, time.Second), randomDuration(rng, 0, 500*time.Millisecond)
	killed := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		err := poll(ctx, func() (bool, error) { return spare.running(), nil })
		if err == nil {
			err = sleepCtx(ctx, wait)
		}
		if err == nil && victim != spare {
			victim.kill()
			err = errors.Join(sleepCtx(ctx, down), env.nodes.start(victim))
		} else if err == nil {
			victim.setKilledByFaultCheck(func() bool { return true }) // whoever waits for the node starts it again
			victim.kill()
		}
		killed <- err
	}()

	if err := env.nodes.addMember(ctx, spare); err != nil {
		return nil, err
	}
	if err := <-killed; err != nil {
		return nil, err
	}

	return &activeFault{
		target: spare.ID + "+" + victim.ID, hitLeader: leads,
		heal: func(ctx context.Context) (string, error) {
			if err := env.nodes.awaitReady(ctx, recoveryTimeout, append([]*Node{spare}, env.nodes.All...)...); err != nil {
				return "", err
			}
			return victim.ID + " was killed meanwhile, and it got its vote", env.nodes.removeMember(ctx, spare)
		},
	}, nil
}

// replaceNode removes a node and adds it again with an empty disk.
func (env *faultEnv) replaceNode(ctx context.Context, n *Node) error {
	if err := env.runAndRecordMemberChange(ctx, env.nodes.removeMember, n); err != nil {
		return err
	}
	return env.runAndRecordMemberChange(ctx, env.nodes.addMember, n)
}

func removeAndRejoinLeader(ctx context.Context, env *faultEnv, _ *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	n, err := env.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}
	if err := env.replaceNode(ctx, n); err != nil {
		return nil, err
	}
	return &activeFault{
		effectiveAt: effectiveAt, target: n.ID, hitLeader: true,
		heal: noOpHeal("it ended with 78, and got a vote with an empty disk"),
	}, nil
}

// noOpHeal returns the heal function of a fault that has already ended.
func noOpHeal(proof string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return proof, nil }
}

// restartOnOldData gives a node an old copy of its data, from before more keys were settled.
// Any node that has seen its newer log must refuse it, even if that is a single node that has
// just started.
func restartOnOldData(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	old, newest := filepath.Join(env.dir, n.ID+".old"), filepath.Join(env.dir, n.ID+".newest")
	defer os.RemoveAll(old)
	defer os.RemoveAll(newest)

	err := n.stop(ctx)
	if err == nil {
		err = copyDirOwnerOnly(old, n.dataDir())
	}
	if err == nil {
		err = env.nodes.start(n)
	}
	if err == nil {
		err = env.nodes.awaitReady(ctx, recoveryTimeout, n)
	}
	if err == nil {
		err = env.awaitPeersSeeProgress(ctx, n)
	}
	if err != nil {
		return nil, err
	}

	effectiveAt := env.history.now()
	n.kill()
	if err := errors.Join(copyDirOwnerOnly(newest, n.dataDir()), os.RemoveAll(n.dataDir()),
		copyDirOwnerOnly(n.dataDir(), old)); err != nil {
		return nil, err
	}

	proof, err := env.stopSomePeers(ctx, n, rng)
	if err != nil {
		return nil, err
	}
	if err := env.nodes.start(n); err != nil {
		return nil, err
	}
	if err := n.awaitRefusalExit("is an old copy"); err != nil {
		return nil, err
	}

	// Nobody else can be removed until they answer. None is ready before a majority runs.
	stopped := slices.DeleteFunc(slices.Clone(env.nodes.All), func(other *Node) bool { return other == n || other.running() })
	for _, other := range stopped {
		if err := env.nodes.start(other); err != nil {
			return nil, err
		}
	}
	if err := env.nodes.awaitReady(ctx, recoveryTimeout, stopped...); err != nil {
		return nil, err
	}

	if rng.IntN(2) == 0 {
		proof, err = proof+"; removed and added anew", env.replaceNode(ctx, n)
	} else if err = errors.Join(os.RemoveAll(n.dataDir()), copyDirOwnerOnly(n.dataDir(), newest)); err == nil {
		proof, err = proof+"; its newest data put back", env.nodes.start(n)
	}
	if err != nil {
		return nil, err
	}
	return &activeFault{
		effectiveAt: effectiveAt, target: n.ID, hitLeader: leads,
		keepsMajority: len(stopped) == 0, heal: noOpHeal(proof),
	}, nil
}

// awaitPeersSeeProgress waits until every other node knows that n has more entries.
func (env *faultEnv) awaitPeersSeeProgress(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var from uint64
	for _, other := range env.nodes.All {
		err := poll(ctx, func() (bool, error) {
			s, err := env.nodes.status(ctx, other)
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

// stopSomePeers chooses which other nodes run when n starts. Each case is equally likely: all of them,
// only one, or only one that was just restarted.
func (env *faultEnv) stopSomePeers(ctx context.Context, n *Node, rng *rand.Rand) (proof string, err error) {
	others := slices.DeleteFunc(slices.Clone(env.nodes.All), func(x *Node) bool { return x == n })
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
		return "refused by " + witness.ID + ", which had just started", env.nodes.start(witness)
	}
	return "refused by " + witness.ID + " alone", nil
}

// renewCertificates creates new certificates, copies them over the old ones, and waits until
// both ports of every node show them.
func renewCertificates(_ context.Context, env *faultEnv, _ *rand.Rand) (*activeFault, error) {
	effectiveAt := env.history.now()
	if err := runProgram(env.nodes.binary, "init", "--renew", "--dir", env.nodes.clusterDir); err != nil {
		return nil, err
	}
	for _, n := range env.nodes.All {
		if err := n.copyCertificates(env.nodes.clusterDir); err != nil {
			return nil, err
		}
	}

	return &activeFault{effectiveAt: effectiveAt, target: "all", heal: func(ctx context.Context) (string, error) {
		for _, n := range env.nodes.All {
			tlsDir := filepath.Join(env.nodes.clusterDir, n.ID, "tls")
			made, err := tls.LoadX509KeyPair(filepath.Join(tlsDir, "node.crt"), filepath.Join(tlsDir, "node.key"))
			if err != nil {
				return "", err
			}

			for _, address := range []string{n.HTTP, n.Peer} {
				err := poll(ctx, func() (bool, error) {
					shown, err := env.nodes.certificateAt(ctx, address)
					return err == nil && shown.Equal(made.Leaf), nil
				})
				if err != nil {
					return "", fmt.Errorf("%s does not show its new certificate at %s: %w", n.ID, address, err)
				}
			}
		}
		return fmt.Sprintf("%d nodes show new ones on both ports", len(env.nodes.All)), nil
	}}, nil
}
