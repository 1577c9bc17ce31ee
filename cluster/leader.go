package cluster

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// leaderWatch knows the current leader and announces changes.
type leaderWatch struct {
	raft *raft.Raft
	seen chan raft.Observation
	told func(id string) // called when another node leads; "" if none is known

	changes atomic.Uint64 // how often another node became leader

	mu      sync.Mutex
	id      string
	addr    string
	changed chan struct{} // closed at the next change
}

func (w *leaderWatch) init(told func(id string)) {
	w.told = told
	w.seen = make(chan raft.Observation, 64)
	w.changed = make(chan struct{})
}

func (w *leaderWatch) observe(r *raft.Raft) {
	w.raft = r
	r.RegisterObserver(raft.NewObserver(w.seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))
	w.look()
}

// run follows raft's observations. Each is only a reason to look at raft's state,
// so a missed one does no harm.
func (w *leaderWatch) run(ctx context.Context) {
	for {
		select {
		case <-w.seen:
		case <-time.After(untilBeat(time.Second)):
		case <-ctx.Done():
			return
		}
		w.look()
	}
}

func (w *leaderWatch) look() {
	addr, id := w.raft.LeaderWithID()
	if w.change(string(id), string(addr)) {
		w.told(string(id))
	}
}

// change records the leader and reports whether it is another one than before.
func (w *leaderWatch) change(id, addr string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	other := w.id != id
	if other && id != "" {
		w.changes.Add(1)
	}
	if other || w.addr != addr {
		w.id, w.addr = id, addr
		close(w.changed)
		w.changed = make(chan struct{})
	}
	return other
}

// current returns the leader, or "" if it is unknown, and a channel that is closed
// at the next change.
func (w *leaderWatch) current() (id, addr string, changed <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.id, w.addr, w.changed
}

// Leader returns the id of the leader, or "" if none is known.
func (n *Node) Leader() string {
	id, _, _ := n.leader.current()
	return id
}

func (n *Node) isLeader() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader
}

// leading reports whether this node leads, and in which term. raft steps down
// before it takes a new term. So if the term is the same before and after the
// check, the node led in that term.
func (n *Node) leading() (term uint64, leads bool) {
	r := n.raft.Load()
	term = r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term
}

// leads returns nil if this node may decide. It must lead, and have applied an
// entry of its own term: only then does it know all earlier decisions.
func (n *Node) leads() error {
	r := n.raft.Load()
	switch {
	case n.isHalted():
		return errHalted
	case r == nil:
		return errStarting
	case r.State() != raft.Leader:
		return errNotLeader
	case n.ready.Load() != r.CurrentTerm():
		return errNotReady
	}
	return nil
}

// lead follows raft's leadership on one goroutine, and does nothing slow. LeaderCh
// keeps only the newest value, so two trues in a row mean that leadership was lost
// and regained in between.
func (n *Node) lead(ctx context.Context) {
	var stop func()
	depose := func() {
		if stop != nil {
			stop()
			stop = nil
		}
		n.ready.Store(0)
	}
	defer depose()
	for {
		select {
		case leads := <-n.raft.Load().LeaderCh():
			depose()
			n.leader.look()
			if leads {
				n.log.Info("this node leads now")
				stop = n.establish(ctx)
			} else {
				n.log.Info("this node no longer leads")
				n.explainDeposal()
			}
		case <-ctx.Done():
			return
		}
	}
}

// establish commits an entry of the new leader's term and waits until it is
// applied. Then it opens the node for proposals. The first leader of all puts the
// cluster id into that entry.
func (n *Node) establish(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			term, leads := n.leading()
			if !leads {
				return
			}
			n.leases.leads(term)
			e := &fsm.Entry{}
			n.fsm.read(func(m *fsm.Machine) {
				if m.ClusterID() == "" {
					e.Commands = append(e.Commands, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: randomHex(n.cfg.Rand, 16)})
					e.Commands = append(e.Commands, &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: max(1, n.id.get().Level)})
				}
			})
			e.Commands = append(e.Commands, &fsm.Command{Op: fsmpb.Op_OP_TICK})
			o := n.appendEntry(ctx, e)
			if o.fate == committed && n.letFirstIn(ctx) == committed {
				n.caughtUp.Store(true)
				n.behind.Store(false)
				n.ready.Store(term)
				n.leader.nudge()
				return
			}
			if sleep(ctx, 10*time.Millisecond) {
				return
			}
		}
	}()
	return func() { cancel(); <-done }
}

// untilReady waits on a new leader until it may decide, or no longer leads. If the
// call were refused instead, the other node would pause before it tries again.
func (n *Node) untilReady(ctx context.Context) {
	for {
		_, _, changed := n.leader.current()
		if !errors.Is(n.leads(), errNotReady) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-n.ctx.Done():
			return
		}
	}
}

// nudge wakes all who wait for a usable leader.
func (w *leaderWatch) nudge() {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.changed)
	w.changed = make(chan struct{})
}

func randomHex(r io.Reader, n int) string {
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		panic("cluster: the random source failed: " + err.Error())
	}
	return hex.EncodeToString(b)
}
