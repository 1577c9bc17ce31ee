package fsm

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

func TestInitSetsTheClusterIDOnlyOnce(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	id := func(s string) *Command { return &Command{Op: fsmpb.Op_OP_INIT, ClusterId: s} }
	tm.mustRefuse("invalid_request", id(""))
	tm.mustApply(id("one"))
	tm.mustApply(id("one"))
	tm.mustRefuse("invalid_request", id("two"))
	if tm.m.ClusterID() != "one" {
		t.Errorf("cluster id after a second init = %q, want the first, one", tm.m.ClusterID())
	}
}

// The commands of a batch are decided in order, at one time, and each sees the
// effects of those before it.
func TestCommandsOfAnEntryAreAppliedInOrder(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	res := tm.applyEntry(reserveCmd(key1, "a"), reserveCmd(key1, "b"), reserveCmd(key1, "a"), reserveCmd("order-00000002", "a"))
	for i, want := range []string{"granted", "in_flight", "resumed", "granted"} {
		if got := resultName(res[i]); got != want {
			t.Errorf("command %d of the entry = %s, want %s", i, got, want)
		}
	}
	if res[3].Record.Token != res[0].Record.Token+1 {
		t.Error("two grants in one entry do not have consecutive fencing tokens")
	}
}

func TestInvalidVerdictPolicyOrVersionIsRefused(t *testing.T) {
	t.Parallel()
	tm := newTestMachine(t)
	r := tm.mustApply(reserveCmd(key1, "a")).Record
	tm.advanceClock(time.Minute).mustRefuse("invalid_request", resolveCmd(key1, r.Token, 0))
	tm.mustRefuse("invalid_request", putNamespaceCmd("new", "c", &fsmpb.PolicyPatch{TtlUs: proto.Int64(1)}))
	tm.mustApply(putNamespaceCmd("team", "c1", nil))
	c := deleteNamespaceCmd("team", "d", false)
	c.ExpectedVersion = 9
	tm.mustRefuse("idempotency_stale_version", c)
	if !cmp.Equal(tm.mustGetRecord(key1), r) {
		t.Error("a refused command has changed the record")
	}
}

func TestApplyRefusesMalformedCommandsWithoutPanic(t *testing.T) {
	t.Parallel()
	tm := populatedMachine(t)
	for _, e := range []*Entry{nil, {}, {Commands: []*Command{nil, {}, {Op: 99}, {Op: -1}}, TimeUs: -1}} {
		for _, res := range tm.m.Apply(tm.m.Index()+1, e) {
			if res.Code != "invalid_request" {
				t.Errorf("result of a malformed command = %+v, want invalid_request", res)
			}
		}
	}
	if _, ok := tm.m.Replay(nil, tm.now); ok {
		t.Error("a nil command was replayed from memory")
	}
	assertIndexesAndCountsConsistent(t, tm.m)
}

// No content makes Apply panic, or damages the state.
func FuzzApply(f *testing.F) {
	for _, e := range sampleEntryPerOp() {
		b, _ := proto.Marshal(e)
		f.Add(b, b)
	}
	f.Fuzz(func(t *testing.T, first, second []byte) {
		m := populatedMachine(t).m
		for i, b := range [][]byte{first, second, first} {
			e := new(Entry)
			if proto.Unmarshal(b, e) != nil {
				return
			}
			if got := m.Apply(100+uint64(i), e); len(got) != len(e.Commands) {
				t.Fatalf("Apply returned %d results, want one for each of %d commands", len(got), len(e.Commands))
			}
			for _, c := range e.Commands {
				m.Replay(c, m.Now())
				m.RecordsPage(c.GetNamespace(), ListOptions{Prefix: c.GetKey(), Limit: int(c.GetLimit())}, m.Moment())
			}
		}
		assertIndexesAndCountsConsistent(t, m)
		m.StatsByNamespace(m.Moment())
		m.NextDue()
		loadSnapshot(t, snapshotOf(t, m))
	})
}
