package apply

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// leaseSimulation is a log and the nodes that apply it, driven by one true time. Each
// node has the product's clocks and state machine. The test decides who leads, and
// who is paused.
type leaseSimulation struct {
	t           *testing.T
	rng         *rand.Rand
	walls       *fakeClusterClocks
	nodes       []*leaseSimNode
	log         []*raft.Log
	term        uint64
	held        map[string]heldLease // by key
	tries       int
	endedLeases int // leases that have ended
}

// restartNode restarts node i on its log.
func (s *leaseSimulation) restartNode(i int) {
	n, began := s.nodes[i], s.walls.now
	n.State = New(Options{Halt: func(e *storage.HaltError) { s.t.Fatalf("the state machine halted: %v", e) }})
	n.applied, n.pausedUntil = 0, time.Time{}
	n.opts.Leases = clock.NewLease(func() time.Time {
		return began.Add(time.Duration(float64(s.walls.now.Sub(began)) * n.rate))
	})
	s.walls.resetLogClock(i)
	n.opts.OnLive = func(stamp fsm.Time) { s.walls.clocks[i].AnchorAtAppliedEntry(stamp, s.walls.now) }
}

// applyLogOnUnpausedNodes makes the nodes that are not paused apply the log.
func (s *leaseSimulation) applyLogOnUnpausedNodes() {
	for _, n := range s.nodes {
		for ; s.walls.now.After(n.pausedUntil) && n.applied < len(s.log); n.applied++ {
			n.Apply(s.log[n.applied])
		}
	}
}

// propose makes an entry on node i and returns its results. The others apply it
// later.
func (s *leaseSimulation) propose(i int, e *fsm.Entry) []fsm.Result {
	n := s.nodes[i]
	stamp, _, ok := s.walls.clocks[i].NextTimestamp(n.Moment().Time)
	if !ok {
		s.t.Fatal("no stamp although all wall clocks are known")
	}
	e.TimeUs = int64(stamp)
	n.opts.Leases.StampEntry(e)
	data, err := fsm.EncodeEntry(e)
	if err != nil {
		s.t.Fatal(err)
	}
	s.log = append(s.log, &raft.Log{Index: uint64(len(s.log) + 1), Term: s.term, Data: data})
	s.advanceTime(time.Duration(s.rng.Intn(20)) * time.Millisecond) // until a majority has it
	for ; n.applied < len(s.log)-1; n.applied++ {
		n.Apply(s.log[n.applied])
	}
	n.applied++
	return n.Apply(s.log[n.applied-1]).(Result).Results
}

func (s *leaseSimulation) advanceTime(d time.Duration) { s.walls.now = s.walls.now.Add(d) }

// elect makes node i the leader. It has the whole log, but may not have applied it.
func (s *leaseSimulation) elect(i int) {
	s.term++
	s.nodes[i].opts.Leases.SetOwnLeaderTerm(s.term)
	s.propose(i, &fsm.Entry{Commands: []*fsm.Command{{Op: fsmpb.Op_OP_TICK}}})
}

// grantAndCheckLeases makes the leader grant a key and extend leases. Then others try to claim
// every held key. They must be refused until the holder's own clock says that its
// lease is over.
func (s *leaseSimulation) grantAndCheckLeases(leader int) {
	sent := s.walls.now
	s.advanceTime(time.Duration(s.rng.Intn(10)) * time.Millisecond)
	lease := time.Duration(1+s.rng.Intn(20_000)) * time.Millisecond
	e := &fsm.Entry{LeaseTerm: s.term}
	ask := func(key, attempt string) {
		e.Commands = append(e.Commands, &fsm.Command{
			Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, AttemptId: attempt, RequestDigest: "d", LeaseUs: fsm.Micros(lease),
		})
	}

	for key, h := range s.held {
		ask(key, "another")
		if s.rng.Intn(20) == 0 {
			ask(key, h.attempt)
		}
	}
	s.tries++
	ask(fmt.Sprintf("lease-key-%d", s.tries), fmt.Sprintf("attempt-%d", s.tries))

	asked := s.walls.now
	for i, r := range s.propose(leader, e) {
		c := e.Commands[i]
		switch {
		case c.AttemptId != "another" && r.Outcome == fsm.OutcomeReserved:
			s.held[c.Key] = heldLease{c.AttemptId, sent.Add(r.LeaseRemaining)}
		case r.Code == idem.CodeInFlight:
		case r.Code != idem.CodeUncertain:
			s.t.Fatalf("attempt %s reserves %s: %v %s, want in flight, uncertain, or a grant to the holder",
				c.AttemptId, c.Key, r.Outcome, r.Code)
		default:
			if early := s.held[c.Key].until.Sub(asked); early > 0 {
				s.t.Fatalf("the lease of %s ended %v before its holder's own clock says so", c.Key, early)
			}
			delete(s.held, c.Key)
			s.endedLeases++
		}
	}
}

// leaseSimNode is one node. Its monotonic clock runs a little too fast or too slow.
type leaseSimNode struct {
	*State
	rate        float64
	applied     int // the number of applied log entries
	pausedUntil time.Time
}

// heldLease is what a holder knows: until this moment, by its own clock, nobody
// else has the key.
type heldLease struct {
	attempt string
	until   time.Time
}

func newLeaseSimulation(t *testing.T, seed int64) *leaseSimulation {
	s := &leaseSimulation{t: t, rng: rand.New(rand.NewSource(seed)), walls: newFakeClusterClocks(0, 0, 0), held: map[string]heldLease{}}
	for range 3 {
		s.nodes = append(s.nodes, &leaseSimNode{rate: 1 + (s.rng.Float64()-0.5)/1000})
	}
	for i := range s.nodes {
		s.restartNode(i)
	}
	return s
}

// TestNoLeaseEndsEarly grants leases while nodes are paused, lead right after a
// pause, and are killed, while all nodes stop, and while wall clocks are corrected.
// The remaining time that a holder was told, counted by its own clock from the
// moment it sent the call, must be over before anybody else is told that the key is
// uncertain.
func TestNoLeaseEndsEarly(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for seed := range nodetest.RaceShortOrLong[int64](1, 4, 12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			s := newLeaseSimulation(t, seed)
			s.walls.exchangeWallClocks([]int{0, 1, 2})
			leader := 0
			s.elect(leader)

			for range 250 {
				s.advanceTime(time.Duration(s.rng.ExpFloat64() * float64(300*time.Millisecond)))
				switch k := s.rng.Intn(100); {
				case k < 10: // is paused; it may lead next
					pause := time.Duration(s.rng.Intn(8_000)) * time.Millisecond
					if i := s.rng.Intn(3); i == leader {
						s.advanceTime(pause)
					} else {
						s.nodes[i].pausedUntil = s.walls.now.Add(pause)
					}
				case k < 20: // any node leads, whatever it has applied
					s.advanceTime(time.Duration(s.rng.Intn(500)) * time.Millisecond)
					leader = s.rng.Intn(3)
					if pause := s.nodes[leader].pausedUntil; pause.After(s.walls.now) {
						s.walls.now = pause
					}
					s.elect(leader)
				case k < 23:
					leader = (leader + 1) % 3
					s.restartNode((leader + 2) % 3)
					s.elect(leader)
				case k < 24:
					for i := range s.nodes {
						s.restartNode(i)
					}
					s.advanceTime(time.Duration(s.rng.Intn(60)) * time.Second)
					s.applyLogOnUnpausedNodes()
					s.walls.exchangeWallClocks([]int{0, 1, 2})
					s.elect(leader)
				case k < 28:
					s.walls.offsets[s.rng.Intn(3)] = time.Duration(s.rng.Intn(20)-10) * time.Second
				}

				s.walls.exchangeWallClocks([]int{0, 1, 2})
				s.grantAndCheckLeases(leader)
				s.applyLogOnUnpausedNodes()
			}

			if s.endedLeases < 30 {
				t.Fatalf("only %d leases were seen to end, want at least 30", s.endedLeases)
			}
		})
	}
}

// A node that was cut off has counted on while lease time stood still. As a leader, it would end leases early.
func TestLeaseTimeContinuesFromAnInstalledSnapshot(t *testing.T) {
	t.Parallel()
	now := time.Unix(0, 0)
	a := New(Options{Halt: func(e *storage.HaltError) { t.Errorf("the state machine halted: %v", e) }})
	a.opts.Leases = clock.NewLease(func() time.Time { return now })
	installed := New(Options{}).machine
	installed.Apply(1, &fsm.Entry{TimeUs: 1, LeaseTimeUs: fsm.Micros(time.Minute)})

	now = now.Add(time.Hour)
	a.replaceStateMachine(installed)
	now = now.Add(time.Second)
	if got := a.opts.Leases.Read().Sub(0); got != 61*time.Second {
		t.Errorf("lease time one second after a snapshot with 1m0s = %v, want 1m1s", got)
	}
}

// fakeClusterClocks drives the clocks of several nodes by one true time. The wall clock of
// each node is wrong by a fixed amount.
type fakeClusterClocks struct {
	now     time.Time
	clocks  []*clock.Log
	offsets []time.Duration
}

func (f *fakeClusterClocks) trueTime() time.Time { return f.now }

// exchangeWallClocks makes every running node hear the wall clocks of the other running nodes.
func (f *fakeClusterClocks) exchangeWallClocks(up []int) {
	for _, i := range up {
		for _, j := range up {
			if i != j {
				f.clocks[i].RecordPeerWallClock(fmt.Sprint(j), clock.Wall{Shows: fsm.TimeOf(f.now.Add(f.offsets[j]))}, 0)
			}
		}
	}
}

// resetLogClock makes a node forget what it held in memory.
func (f *fakeClusterClocks) resetLogClock(i int) {
	c := clock.NewLog(f.trueTime, func() time.Time { return f.now.Add(f.offsets[i]) }, nil)
	c.SetVoterCount(len(f.offsets))
	f.clocks[i] = c
}

func newFakeClusterClocks(offsets ...time.Duration) *fakeClusterClocks {
	w := &fakeClusterClocks{now: time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC), offsets: offsets}
	w.clocks = make([]*clock.Log, len(offsets))
	for i := range offsets {
		w.resetLogClock(i)
	}
	return w
}

// An entry that was appended in another term than it was made in carries no lease
// time: in between, a node whose clock was behind may have led.
func TestLeaseTimeOfAnotherTermIsIgnored(t *testing.T) {
	t.Parallel()
	a := New(Options{Halt: func(e *storage.HaltError) { t.Errorf("the state machine halted: %v", e) }})
	apply := func(index, madeIn, term uint64, lease time.Duration) fsm.LeaseTime {
		data, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, LeaseTimeUs: fsm.Micros(lease), LeaseTerm: madeIn})
		if err != nil {
			t.Fatal(err)
		}
		return a.Apply(&raft.Log{Index: index, Term: term, Data: data}).(Result).At.Lease
	}
	if got := apply(1, 2, 2, time.Second); got != 1_000_000 {
		t.Fatalf("lease time after an entry of the same term = %d, want the entry's 1000000", got)
	}
	if got := apply(2, 2, 3, time.Minute); got != 1_000_000 {
		t.Fatalf("lease time after an entry that was made in another term = %d, want it unchanged at 1000000", got)
	}
}
