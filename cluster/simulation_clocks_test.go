package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/apply"
	"github.com/onced/onced/cluster/internal/clock"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// simMachine is the state in which a machine starts its node.
type simMachine struct {
	clockError time.Duration
	justBooted bool
	bootTook   time.Duration
}

// afterSlowBoot lets the node start when most of the wait for NTP is over, which costs less to simulate.
func (m simMachine) afterSlowBoot() simMachine {
	m.bootTook = clock.NTPPatience - 30*time.Second
	return m
}

// raceBootTook shortens the tests of the whole wait for NTP under the race detector, where an idle
// minute of three nodes takes half a minute of processor time.
var raceBootTook = nodetest.RaceShortOrLong(3*time.Minute, 0, 0)

var (
	rightAndUp     = simMachine{}
	rightAndBooted = simMachine{justBooted: true}
	aheadAndUp     = simMachine{clockError: 30 * oneDay}
	aheadAndBooted = simMachine{clockError: 30 * oneDay, justBooted: true}
	deadBattery    = simMachine{clockError: -20 * 365 * oneDay, justBooted: true}
)

// rebootSim is a simulation in which whole machines restart, and orders are paid.
type rebootSim struct {
	*simCluster
	trueOffset time.Duration // of the true time from that of the bubble, which an outage need not wait for
	paid       []string
	attempts   int

	outputMu sync.Mutex
	output   strings.Builder // of all nodes
}

func withRebootSim(t *testing.T, voters int, test func(*testing.T, *rebootSim)) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := &rebootSim{simCluster: newSimCluster(t, 1)}
		s.voters, s.logger = voters, slog.New(slog.NewTextHandler(s, nil))
		s.start()
		defer s.stopAll()

		s.awaitLeader()
		s.restart(30*365*oneDay, make([]simMachine, voters)...) // so that a dead battery shows a time after 1970
		s.awaitLeader()
		s.outputMu.Lock()
		s.output.Reset()
		s.outputMu.Unlock()
		test(t, s)
	})
}

func (s *rebootSim) Write(line []byte) (int, error) {
	s.outputMu.Lock()
	defer s.outputMu.Unlock()
	return s.output.Write(line)
}

func (s *rebootSim) timesLogged(text string) int {
	s.outputMu.Lock()
	defer s.outputMu.Unlock()
	return strings.Count(s.output.String(), text)
}

// restart crashes all nodes, and after the outage starts the first ones on these machines.
func (s *rebootSim) restart(outage time.Duration, machines ...simMachine) {
	for _, x := range s.nodes {
		s.stopNode(x, false)
	}
	time.Sleep(time.Second) // what they have sent is lost
	s.trueOffset += outage
	for i, m := range machines {
		s.startOn(s.nodes[i], m)
	}
}

func (s *rebootSim) startOn(x *simNode, m simMachine) {
	x.clockOffset.Store(int64(s.trueOffset + m.clockError))
	x.uptime = nil
	if booted := time.Now(); m.justBooted {
		x.uptime = func() time.Duration { return m.bootTook + time.Since(booted) }
	}
	s.reopenStoppedNode(x)
}

// setClocks sets all wall clocks to the true time, as NTP does.
func (s *rebootSim) setClocks() {
	for _, x := range s.nodes {
		x.clockOffset.Store(int64(s.trueOffset))
	}
}

func (s *rebootSim) decide(c *fsm.Command) fsm.Result {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	r, ok := s.proposeWithRetry(ctx, s.rng, c)
	if !ok {
		s.t.Fatalf("%v of %s is not decided", c.Op, c.Key)
	}
	return r
}

func (s *rebootSim) newReserve(order string) *fsm.Command {
	s.attempts++
	return &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: order, RequestDigest: "d", AttemptId: fmt.Sprint("attempt-", s.attempts),
		TtlUs: fsm.Micros(3 * oneDay),
	}
}

func (s *rebootSim) payOrders() {
	for range 10 {
		order := fmt.Sprintf("order-%04d", len(s.paid))
		r := s.decide(s.newReserve(order))
		if r.Outcome != fsm.OutcomeReserved {
			s.t.Fatalf("the first reserve of %s: %v %s", order, r.Outcome, r.Code)
		}
		s.decide(&fsm.Command{
			Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: order, Token: r.Record.Token,
			OutcomeDigest: order, Response: []byte(`"` + order + `"`), HasResponse: true,
		})
		s.paid = append(s.paid, order)
	}
}

func (s *rebootSim) checkOrdersAreReplayed() {
	s.t.Helper()
	s.decide(&fsm.Command{Op: fsmpb.Op_OP_TICK})
	time.Sleep(10 * time.Second) // the sweep runs
	for _, order := range s.paid {
		if r := s.decide(s.newReserve(order)); r.Outcome != fsm.OutcomeReplayed || string(r.Record.Response) != `"`+order+`"` {
			s.t.Errorf("the retry of %s: %v %s, want its response", order, r.Outcome, r.Code)
		}
	}
}

func (s *rebootSim) timeUntilLeaderServes() time.Duration {
	began := time.Now()
	s.decide(&fsm.Command{Op: fsmpb.Op_OP_TICK})
	return time.Since(began)
}

// checkAllNodesExplainTheWait asks each node in every way.
func (s *rebootSim) checkAllNodesExplainTheWait(wants ...string) {
	for _, x := range s.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		status := x.node.Status(ctx)
		move := x.node.MoveLeader(ctx, fsm.Basis{}, "")
		_, write := x.node.Propose(ctx, []*fsm.Command{s.newReserve("order-new")}, 0)
		cancel()
		ctx, cancel = context.WithTimeout(context.Background(), time.Second)
		_, _, read := x.node.Read(ctx, fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {})
		cancel()

		health := status.Assess()
		for way, said := range map[string]string{
			"the status": health.Summary, "the status of 0.8.0": status.WritesStalled, "the first check": x.node.Ready()[0].Detail,
			"a write": fmt.Sprint(write), "a read": fmt.Sprint(read), "a move of the leader": fmt.Sprint(move),
		} {
			for _, want := range append(wants, "correct them or stop the nodes before then") {
				if !strings.Contains(said, want) {
					s.t.Errorf("%s of %s says %q, want %q in it", way, x.id, said, want)
				}
			}
		}
		if health.State != idem.HealthNoWrites || strings.Contains(health.Remedy, "restart") {
			s.t.Errorf("the health on %s = %+v, want no writes, and no advice to restart", x.id, health)
		}
	}
}

func TestNoKeyIsForgottenIfNTPCorrectsTheClocksWithinFourMinutesOfABoot(t *testing.T) {
	t.Parallel()
	ahead, right := aheadAndBooted, rightAndBooted
	ahead.bootTook, right.bootTook = raceBootTook, raceBootTook
	minutes := 4 - int(raceBootTook/time.Minute)
	for name, machines := range map[string][]simMachine{
		"one node":     {ahead},
		"two clocks":   {ahead, ahead, right},
		"three clocks": {ahead, ahead, ahead},
	} {
		t.Run(name, func(t *testing.T) {
			withRebootSim(t, len(machines), func(t *testing.T, s *rebootSim) {
				s.payOrders()
				s.restart(time.Minute/2, machines...)
				time.Sleep(30 * time.Second)
				term := s.nodes[0].node.raft.Load().CurrentTerm()
				s.checkAllNodesExplainTheWait(fmt.Sprintf("waits %dm", minutes), "30 days ahead")
				time.Sleep(200*time.Second - raceBootTook)
				if now := s.nodes[0].node.raft.Load().CurrentTerm(); now != term {
					t.Errorf("the term rose from %d to %d during the wait, want no election", term, now)
				}

				s.setClocks()
				if took := s.timeUntilLeaderServes(); took > time.Second {
					t.Errorf("the cluster serves %v after the correction, want at once", took)
				}
				s.checkOrdersAreReplayed()
				for _, x := range s.nodes {
					if left := x.node.logTimeWatcher.WaitLeft(); left != 0 {
						t.Errorf("%s would still wait %v, so it would drop no unhealthy leader", x.id, left)
					}
				}
				if n := s.timesLogged("more for NTP"); n != minutes*len(machines) {
					t.Errorf("the wait was logged %d times, want once a minute by each node", n)
				}
			})
		})
	}
}

// The node that keeps running would not wait as the leader, but it must name the wait too.
func TestNoKeyRunsTwiceByDefaultIfNobodyCorrectsTheClocks(t *testing.T) {
	withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
		s.payOrders()
		ahead := aheadAndBooted.afterSlowBoot()
		s.restart(time.Minute/2, ahead, ahead, ahead)
		s.decide(&fsm.Command{Op: fsmpb.Op_OP_TICK})
		time.Sleep(10 * time.Second) // the sweep runs
		for _, order := range s.paid {
			if r := s.decide(s.newReserve(order)); r.Code != idem.CodeKeyExpired || !r.Record.Kept {
				t.Errorf("the retry of %s, 30 days ahead: %v %s, want it refused by its kept record", order, r.Outcome, r.Code)
			}
		}
	})
}

func TestNoKeyIsForgottenIfOnlyAMajorityReboots(t *testing.T) {
	withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
		s.payOrders()
		stays := s.nodes[2]
		s.setIsolated(stays, true)
		for _, x := range s.nodes[:2] {
			s.stopNode(x, false)
		}
		time.Sleep(time.Second)
		for _, x := range s.nodes[:2] {
			s.startOn(x, aheadAndBooted)
		}
		time.Sleep(10 * time.Second)
		s.setIsolated(stays, false)
		time.Sleep(20 * time.Second)
		s.checkAllNodesExplainTheWait("30 days ahead")

		s.setClocks()
		s.checkOrdersAreReplayed()
	})
}

// Without the clocks that have just booted, the median would be a wrong one.
func TestAWrongMinorityNeverDecidesTheJump(t *testing.T) {
	t.Parallel()
	t.Run("ahead", func(t *testing.T) {
		withRebootSim(t, 5, func(t *testing.T, s *rebootSim) {
			s.payOrders()
			s.restart(2*oneDay, aheadAndUp, aheadAndUp, rightAndBooted.afterSlowBoot(), rightAndBooted.afterSlowBoot())
			s.checkOrdersAreReplayed()
		})
	})
	t.Run("behind", func(t *testing.T) {
		withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
			s.restart(10*oneDay, deadBattery.afterSlowBoot(), rightAndBooted.afterSlowBoot(), rightAndUp)
			s.payOrders()
			s.setClocks()
			s.restart(time.Second, rightAndUp, rightAndUp, rightAndUp)
			s.checkOrdersAreReplayed()
		})
	})
}

func TestAfterAnOutageOnlyMachinesThatHaveJustBootedWait(t *testing.T) {
	t.Parallel()
	booted := nodetest.RaceShortOrLong(rightAndBooted.afterSlowBoot(), rightAndBooted, rightAndBooted)
	for name, c := range map[string]struct {
		outage, wait time.Duration
		machines     []simMachine
		loggedJump   string
	}{
		"ten days, booted":     {10 * oneDay, clock.NTPPatience - booted.bootTook, []simMachine{booted, booted, booted}, `by="10 days"`},
		"ten days, one booted": {10 * oneDay, 0, []simMachine{rightAndBooted, rightAndUp, rightAndUp}, `by="10 days"`},
		"59 minutes, booted":   {59 * time.Minute, 0, []simMachine{rightAndBooted, rightAndBooted, rightAndBooted}, "by=59m"},
		"half a minute":        {time.Minute / 2, 0, []simMachine{rightAndUp, rightAndUp, rightAndUp}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
				s.restart(c.outage, c.machines...)
				if took := s.timeUntilLeaderServes(); took < c.wait || took > c.wait+3*time.Second {
					t.Errorf("the cluster serves after %v, want %v", took, c.wait)
				}
				if jumps := s.timesLogged("log time jumps"); jumps != min(1, len(c.loggedJump)) || s.timesLogged(c.loggedJump) == 0 {
					t.Errorf("%d jumps were logged, want one only of over a minute, with %q", jumps, c.loggedJump)
				}
			})
		})
	}
}

// The state of a node is as old as its last flush. Only its log shows that the outage was short.
func TestTheTimeOfTheLastEntryIsReadFromTheLog(t *testing.T) {
	withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
		s.payOrders()
		n := s.awaitLeader().node
		applied := n.fsm.Moment().Time
		unflushed := &Node{fsm: apply.New(apply.Options{}), store: n.store}
		if got := unflushed.lastEntryTime(); got < applied || got > applied.Add(time.Second) { // an entry may be under way
			t.Errorf("with an empty state, the data ends at %v, want about %v", got.Std(), applied.Std())
		}
	})
}

func TestANodeThatReturnsToAServingClusterDoesNotWait(t *testing.T) {
	withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
		s.restart(10*oneDay, rightAndUp, rightAndUp)
		s.payOrders()
		s.startOn(s.nodes[2], aheadAndBooted)
		time.Sleep(3 * time.Second)
		if why := s.nodes[2].node.WhyNotServing(); why != nil || s.timesLogged("more for NTP") > 0 {
			t.Errorf("the node that has returned: %v, and %d waits in the log; want it to serve", why, s.timesLogged("more for NTP"))
		}
	})
}

// To the nodes, a pause of all machines is a step of their wall clocks.
func TestTheLeaderWarnsWhileLogTimeIsOverAMinuteOff(t *testing.T) {
	withRebootSim(t, 3, func(t *testing.T, s *rebootSim) {
		right := s.trueOffset
		for _, c := range []struct {
			step time.Duration
			want string
		}{{25 * time.Hour, "log_time_behind"}, {-70 * time.Second, "log_time_ahead"}, {55 * time.Second, ""}, {0, ""}} {
			s.trueOffset = right + c.step
			s.setClocks()
			time.Sleep(5 * time.Second)

			got := ""
			for _, w := range s.nodes[0].node.Status(t.Context()).Warnings {
				got += w.Kind
			}
			if got != c.want {
				t.Errorf("with the clocks %v off, the status warns of %q, want %q", c.step, got, c.want)
			}
		}
		if n := s.timesLogged("trusted source"); n != 2 {
			t.Errorf("%d warnings were logged, want one for each direction", n)
		}
	})
}

const oneDay = 24 * time.Hour
