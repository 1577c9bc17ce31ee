package cluster

import (
	"context"
	"math/rand"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/randomlog"
	"github.com/onced/onced/internal/sleep"
)

// randomCommandSender sends every operation and field of fsm.proto, in namespaces of its own. It expects
// no results: the simulation compares the state hashes of all nodes after every entry.
type randomCommandSender struct {
	*simCluster
	random   *rand.Rand
	commands *randomlog.Generator
	sent     randomlog.Coverage // by commands that the log has decided
}

func (s *simCluster) newRandomCommandSender() *randomCommandSender {
	return &randomCommandSender{s, rand.New(rand.NewSource(s.rng.Int63())), randomlog.New(s.rng.Uint64()), randomlog.Coverage{}}
}

func (r *randomCommandSender) sendUntilDone(ctx context.Context) {
	for sleep.For(ctx, time.Duration(r.random.Int63n(int64(r.pace)))) == nil {
		r.proposeRandomBatch(ctx)
	}
}

// proposeRandomBatch proposes some commands at any node, once.
func (r *randomCommandSender) proposeRandomBatch(ctx context.Context) {
	r.mu.Lock()
	n := r.nodes[r.random.Intn(len(r.nodes))].node
	r.mu.Unlock()
	if n == nil {
		return
	}
	cmds := make([]*fsm.Command, 1+r.random.Intn(8))
	n.fsm.Read(func(m *fsm.Machine) {
		for i := range cmds {
			cmds[i] = r.commands.Command(m)
		}
	})
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if d, err := n.Propose(ctx, cmds, 0); err == nil {
		for i, res := range d.Results {
			r.commands.ObserveResult(res)
			r.sent.Add(cmds[i])
		}
	}
}

// sendUntilAllOpsCovered sends the healed cluster what the faults have left no time for.
func (r *randomCommandSender) sendUntilAllOpsCovered() {
	for calls := 0; len(r.sent.Missing()) > 0; calls++ {
		if calls == 3000 {
			r.t.Errorf("the simulation never sends %v: teach them to internal/lab/randomlog", r.sent.Missing())
			return
		}
		r.proposeRandomBatch(context.Background())
	}
}
