package events

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// testStateMachine applies entries and adds their events to a log.
type testStateMachine struct {
	*fsm.Machine
	now fsm.Time
}

func (m *testStateMachine) applyAndLogEvents(to *Log, c ...*fsm.Command) []fsm.Result {
	e := &fsm.Entry{TimeUs: int64(m.now), LeaseTimeUs: int64(m.now), Commands: c}
	index := m.Index() + 1
	results := m.Apply(index, e)
	to.Applied(m.Machine, index, e, results)
	return results
}

func newTestStateMachine() *testStateMachine {
	m := &testStateMachine{fsm.New(fsm.NewMemory()), fsm.TimeOf(time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC))}
	m.applyAndLogEvents(New(), &fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	return m
}

func reserveCommand(key string, lease time.Duration) *fsm.Command {
	return &fsm.Command{
		Op:        fsmpb.Op_OP_RESERVE,
		Namespace: fsm.DefaultNamespace,
		Key:       key,
		AttemptId: "attempt-of-" + key,
		Holder:    "gw",
		LeaseUs:   fsm.Micros(lease),
	}
}

// The end of a lease writes nothing. Still there must be one event for it, and none
// for a key that was settled in time.
func TestLapsedClaimsAreReportedOnce(t *testing.T) {
	t.Parallel()
	m, l := newTestStateMachine(), New()
	for i := range maxLeaseExpiryEvents + 20 {
		m.applyAndLogEvents(l, reserveCommand(fmt.Sprintf("order-%04d", i), 10*time.Second))
	}
	settled := m.applyAndLogEvents(l, reserveCommand("order-settled", 10*time.Second))[0].Record
	m.applyAndLogEvents(l, &fsm.Command{Op: fsmpb.Op_OP_COMMIT, Namespace: fsm.DefaultNamespace, Key: settled.Key, Token: settled.Token})

	reader, _ := l.Read(nil)
	for range 60 {
		m.now = m.now.Add(500 * time.Millisecond)
		m.applyAndLogEvents(l, &fsm.Command{Op: fsmpb.Op_OP_TICK})
	}

	found, _, _ := reader.Next(ringSize, matchAllEvents)
	var reported int64
	for _, e := range found {
		if reported += e.Count; e.Kind != Uncertain || e.Key == settled.Key {
			t.Errorf("event after the leases ended = %+v, want uncertain, and none for the settled key", e)
		}
	}
	if reported != maxLeaseExpiryEvents+20 || len(found) != maxLeaseExpiryEvents+1 {
		t.Errorf("%d lapsed claims were reported in %d events, want %d in %d",
			reported, len(found), maxLeaseExpiryEvents+20, maxLeaseExpiryEvents+1)
	}

	counts, notable, _ := l.Activity(m.now, allowAllNamespaces)
	sum := func(n [Steps]int64) (s int64) {
		for _, x := range n {
			s += x
		}
		return s
	}
	c := counts[fsm.DefaultNamespace]
	if sum(c.Granted) != maxLeaseExpiryEvents+21 || sum(c.Settled) != 1 || sum(c.Uncertain) != maxLeaseExpiryEvents+20 {
		t.Errorf("activity = %+v, want %d granted, 1 settled and the others uncertain", c, maxLeaseExpiryEvents+21)
	}
	if len(notable) != 2 && len(notable) != 1 {
		t.Errorf("one burst of lapsed claims gave %d notable events, want 1 or 2: %+v", len(notable), notable)
	}

	if counts, _, _ := l.Activity(m.now.Add(time.Hour), allowAllNamespaces); len(counts) != 0 {
		t.Errorf("activity an hour later = %+v, want none", counts)
	}
}

// Two nodes that apply the same log number its events alike.
func TestNodesNumberEventsAlike(t *testing.T) {
	t.Parallel()
	a, b := New(), New()
	m, n := newTestStateMachine(), newTestStateMachine()
	b.See(m.now, Leader, "n2 leads")
	for i := range 200 {
		for _, x := range []struct {
			m *testStateMachine
			l *Log
		}{{m, a}, {n, b}} {
			x.m.now = x.m.now.Add(100 * time.Millisecond)
			x.m.applyAndLogEvents(x.l, reserveCommand(fmt.Sprintf("order-%04d", i/2), time.Second),
				reserveCommand(fmt.Sprintf("other-%04d", i), 3*time.Second))
		}
	}
	all := func(l *Log) (ids []string) {
		r, _ := l.Read(&ID{})
		found, _, _ := r.Next(ringSize, func(e *Event) bool { return e.Namespace != "" })
		for _, e := range found {
			ids = append(ids, fmt.Sprint(e))
		}
		return ids
	}
	if x, y := all(a), all(b); len(x) < 300 || fmt.Sprint(x) != fmt.Sprint(y) {
		t.Errorf("two nodes with the same log have %d and %d events, want at least 300, all identical", len(x), len(y))
	}
}

func BenchmarkApplied(b *testing.B) {
	m, l := newTestStateMachine(), New()
	var commands []*fsm.Command
	for i := range 64 {
		commands = append(commands, reserveCommand(fmt.Sprintf("order-%04d", i), time.Minute))
	}
	e := &fsm.Entry{TimeUs: int64(m.now), LeaseTimeUs: int64(m.now), Commands: commands}
	results := m.Apply(m.Index()+1, e)
	b.ReportAllocs()
	for b.Loop() {
		l.Applied(m.Machine, m.Index(), e, results)
	}
}

// Under onLeaseExpiry rerun the next caller takes over, so no person needs an
// alert.
func TestLapsedClaimUnderRerunIsNotReportedAsUncertain(t *testing.T) {
	t.Parallel()
	m, l := newTestStateMachine(), New()
	m.applyAndLogEvents(l,
		&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: "jobs", Policy: &fsmpb.PolicyPatch{RerunOnLeaseExpiry: proto.Bool(true)}})
	for _, ns := range []string{"jobs", fsm.DefaultNamespace} {
		c := reserveCommand("order-0001", time.Second)
		c.Namespace = ns
		m.applyAndLogEvents(l, c)
	}
	reader, _ := l.Read(nil)
	m.now = m.now.Add(time.Minute)
	m.applyAndLogEvents(l, &fsm.Command{Op: fsmpb.Op_OP_TICK})
	if found, _, _ := reader.Next(10, matchAllEvents); len(found) != 1 || found[0].Namespace != fsm.DefaultNamespace {
		t.Errorf("events after the leases ended = %+v, want one for default and none for jobs, which reruns", found)
	}
	moment := m.Moment()
	census := fsm.NewCensus(moment)
	for census.Step(m.Machine) {
	}
	if all := census.Largest(10); all["jobs"].OldestUncertain != 0 || all[fsm.DefaultNamespace].OldestUncertain == 0 {
		t.Errorf("census = %+v, want an oldest uncertain key in default and none in jobs, which reruns", all)
	}
}

func TestAForgetIsReportedIfItRemovesAKey(t *testing.T) {
	t.Parallel()
	m, l := newTestStateMachine(), New()
	m.applyAndLogEvents(l, &fsm.Command{Op: fsmpb.Op_OP_CANCEL, Namespace: fsm.DefaultNamespace, Key: "order-0001"})
	m.now = m.now.Add(9 * 24 * time.Hour)
	reader, _ := l.Read(nil)
	for range 2 {
		m.applyAndLogEvents(l, &fsm.Command{Op: fsmpb.Op_OP_FORGET, Namespace: fsm.DefaultNamespace, Key: "order-0001"})
	}
	if found, _, _ := reader.Next(ringSize, matchAllEvents); len(found) != 1 || found[0].Kind != Namespace || found[0].Key != "order-0001" {
		t.Errorf("events of a forget and its repeat = %+v, want one of the namespace, with the key", found)
	}
}
