package cluster

import (
	"context"
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// openLoopLoad reserves and commits keys at random times, whatever becomes of the earlier ones.
type openLoopLoad struct {
	stop func()

	mu           sync.Mutex
	lastDone     time.Time
	longestPause time.Duration
}

func startOpenLoopLoad(n *Node, perSecond int) *openLoopLoad {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	load := &openLoopLoad{lastDone: time.Now(), stop: func() { cancel(); all.Wait() }}
	all.Go(func() {
		rng := rand.New(rand.NewSource(1))
		for k := 0; ctx.Err() == nil; k++ {
			all.Go(func() { load.reserveAndCommit(n, fmt.Sprint("order-", k)) })
			time.Sleep(time.Duration(rng.ExpFloat64() * float64(time.Second) / float64(perSecond)))
		}
	})
	return load
}

func (l *openLoopLoad) reserveAndCommit(n *Node, key string) {
	d, err := n.Propose(context.Background(), []*fsm.Command{reserveCmd(key)}, 0)
	if err != nil || d.Results[0].Outcome != fsm.OutcomeReserved || tryPropose(n, commitCmd(key, d.Results[0].Record.Token)) != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.longestPause, l.lastDone = max(l.longestPause, time.Since(l.lastDone)), time.Now()
}

// longestTimeWithoutOperation includes the time since the last one.
func (l *openLoopLoad) longestTimeWithoutOperation() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.longestPause, time.Since(l.lastDone))
}

// farNodeLayout says where the nodes are. All but one are near each other.
type farNodeLayout struct {
	nearRoundTrip, farRoundTrip time.Duration
	learner                     bool   // the far node is a fourth one, without a vote
	snapshotThreshold           uint64 // 0: the default
}

// farNodeCluster has one far node, and 300 operations a second through its first leader.
type farNodeCluster struct {
	*faultyCluster
	farNodeLayout
	near, far int // a near follower, and the far node
	load      *openLoopLoad
}

func withFarNode(t *testing.T, layout farNodeLayout, f func(t *testing.T, c *farNodeCluster)) {
	if testing.Short() || nodetest.RaceShortOrLong(true, false, false) {
		t.Skip("slow; TestSimulation shows the race detector a far node")
	}
	size := 3
	if layout.learner {
		size = 4
	}
	withNearFaultyCluster(t, size, func(t *testing.T, fc *faultyCluster) {
		c := &farNodeCluster{faultyCluster: fc, farNodeLayout: layout, near: (fc.leader + 1) % 3, far: (fc.leader + 2) % 3}
		if layout.learner {
			c.far = 3
		}
		fc.net.setLongestDelay(0)
		fc.net.setAllRoundTrips(layout.nearRoundTrip)
		for i, m := range fc.members {
			fc.net.setRoundTrip(m.Address, fc.members[c.far].Address, layout.farRoundTrip)
			fc.faults[i].syncDelay.Store(int64(time.Millisecond))
		}
		time.Sleep(time.Duration(roundTripsKept+2) * pingEvery)

		c.load = startOpenLoopLoad(fc.nodes[fc.leader], 300)
		defer c.load.stop()
		time.Sleep(time.Second)
		f(t, c)
	}, func(cfg *Config) {
		cfg.distantFrom, cfg.SnapshotThreshold = 0, layout.snapshotThreshold
		if layout.snapshotThreshold > 0 {
			cfg.snapshotEvery = time.Second
		}
		if layout.learner {
			cfg.Members[3].Learner = true
		}
	})
}

func (c *farNodeCluster) resetFarLink() {
	c.net.resetConnectionsBetween(c.members[c.leader].Address, c.members[c.far].Address)
}

func (c *farNodeCluster) moveLeaderToNearFollower() {
	if err := c.nodes[c.leader].MoveLeader(c.t.Context(), fsm.Basis{}, c.members[c.near].ID); err != nil {
		c.t.Fatal(err)
	}
}

// assertFarNodeCatchesUp fails unless the far node soon applies each entry within a few round trips.
func (c *farNodeCluster) assertFarNodeCatchesUp(within time.Duration) {
	c.t.Helper()
	took, err := awaitKeepingUp(c.nodes[c.near], c.nodes[c.far], c.farRoundTrip, within)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Logf("the far node has caught up after %v", took)
}

// awaitKeepingUp returns how long it takes until follower keeps up: for two seconds on end, it has applied
// what reference had applied three round trips earlier.
func awaitKeepingUp(reference, follower *Node, roundTrip, within time.Duration) (time.Duration, error) {
	const samplesOfLag = 6
	var indexes []uint64
	began, keepsUpSince := time.Now(), time.Now()
	for ; time.Since(keepsUpSince) < 2*time.Second+3*roundTrip; time.Sleep(3 * roundTrip / samplesOfLag) {
		indexes = append(indexes, reference.fsm.Index())
		want, has := indexes[max(0, len(indexes)-1-samplesOfLag)], follower.fsm.Index()
		if has >= want {
			continue
		}
		if keepsUpSince = time.Now(); time.Since(began) > within {
			return 0, fmt.Errorf("after %v of load, %s lacks %d entries that are older than three round trips of %v, want none",
				within, follower.ID(), want-has, roundTrip)
		}
	}
	return keepsUpSince.Sub(began), nil
}

func TestAFarNodeCatchesUpUnderLoad(t *testing.T) {
	t.Parallel()
	const far = 300 * time.Millisecond
	overlapping, oneAtATime := farNodeLayout{nearRoundTrip: 2 * time.Millisecond, farRoundTrip: far}, farNodeLayout{farRoundTrip: far, learner: true}
	shortLog := overlapping
	shortLog.snapshotThreshold = 500

	for name, tt := range map[string]struct {
		layout  farNodeLayout
		disturb func(*farNodeCluster)
	}{
		"a reset connection":                 {overlapping, (*farNodeCluster).resetFarLink},
		"a change of leader":                 {overlapping, (*farNodeCluster).moveLeaderToNearFollower},
		"a learner of a near majority":       {oneAtATime, func(*farNodeCluster) {}},
		"a learner after a reset connection": {oneAtATime, (*farNodeCluster).resetFarLink},
		"a snapshot": {shortLog, func(c *farNodeCluster) {
			had := c.nodes[c.far].lastLogIndex()
			c.crash(c.far)
			for first := uint64(0); first <= had+100; time.Sleep(100 * time.Millisecond) {
				first, _ = c.nodes[c.leader].store.Logs.FirstIndex()
			}
			c.openNode(c.far)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withFarNode(t, tt.layout, func(_ *testing.T, c *farNodeCluster) {
				tt.disturb(c)
				c.assertFarNodeCatchesUp(8 * time.Second)
			})
		})
	}
}

// Each call costs such a node as much time as the distance costs a far one.
func TestANearLearnerWithASlowDiskKeepsUp(t *testing.T) {
	withFarNode(t, farNodeLayout{learner: true}, func(_ *testing.T, c *farNodeCluster) {
		c.farRoundTrip = 250 * time.Millisecond
		c.faults[c.far].syncDelay.Store(int64(c.farRoundTrip))
		time.Sleep(2 * time.Second)
		c.assertFarNodeCatchesUp(8 * time.Second)
	})
}

var continentsApart = farNodeLayout{nearRoundTrip: 2 * time.Millisecond, farRoundTrip: 150 * time.Millisecond}

// A stream carries no entry of an earlier term, so after a change of leader raft's own calls must do all the work.
func TestAFarNodeCatchesUpAfterAnAbsence(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*farNodeCluster){
		"under the same leader": func(*farNodeCluster) {},
		"under another leader":  (*farNodeCluster).moveLeaderToNearFollower,
	} {
		t.Run(name, func(t *testing.T) {
			withFarNode(t, continentsApart, func(_ *testing.T, c *farNodeCluster) {
				c.crash(c.far)
				time.Sleep(nodetest.ShortOrLong(4*time.Second, time.Minute))
				meanwhile(c)
				c.openNode(c.far)
				c.assertFarNodeCatchesUp(nodetest.ShortOrLong(3*time.Second, 8*time.Second))
			})
		})
	}
}

func TestWritesGoOnWhenTheNearFollowerDiesLongAfterTheFarLinkWasReset(t *testing.T) {
	withFarNode(t, continentsApart, func(t *testing.T, c *farNodeCluster) {
		c.resetFarLink()
		time.Sleep(nodetest.ShortOrLong(10*time.Second, 10*time.Minute))
		c.crash(c.near)
		time.Sleep(5 * time.Second)

		pause := c.load.longestTimeWithoutOperation()
		if t.Logf("the longest pause was %v", pause); pause > time.Second {
			t.Errorf("no operation ended for %v, want a pause of a few round trips", pause)
		}
	})
}

func TestTheStatusWarnsOfALearnerOnlyWhileItLags(t *testing.T) {
	withFarNode(t, farNodeLayout{farRoundTrip: 300 * time.Millisecond, learner: true}, func(t *testing.T, c *farNodeCluster) {
		c.assertFarNodeCatchesUp(5 * time.Second)
		if got := c.warningsOfKind(c.near, "learner_lags"); len(got) > 0 {
			t.Errorf("beside a far learner that keeps up, the warnings are %v, want none", got)
		}

		c.faults[c.far].applyDelay.Store(int64(20 * time.Millisecond))
		time.Sleep(time.Second)
		status := c.nodes[c.near].Status(t.Context())
		const want = "replication lags on n4"
		if h := status.Assess(); !strings.Contains(h.Summary, want) || h.State.Failing() || status.Quorum.CanLose != 1 {
			t.Errorf("beside a learner that lags: %+v, and %d may be lost; want %q, and 1", h, status.Quorum.CanLose, want)
		}
		if failed := failedReadinessChecks(c.nodes[c.near]); len(failed) > 0 {
			t.Errorf("beside a learner that lags, a voter fails the checks %v, want none", failed)
		}
	})
}
