package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
)

// byteCountingEngine is an engine that counts bytes.
type byteCountingEngine struct {
	Engine
	read, written, largestBatch int
}

func (e *byteCountingEngine) Get(key, room []byte) ([]byte, bool) {
	b, ok := e.Engine.Get(key, room)
	e.read += len(b) - len(room)
	return b, ok
}

func (e *byteCountingEngine) Commit(changes []Change, cleared ...Span) {
	batch := 0
	for _, c := range changes {
		batch += len(c.Value)
	}
	e.written, e.largestBatch = e.written+batch, max(e.largestBatch, batch)
	e.Engine.Commit(changes, cleared...)
}

const largeResponseSize = 60_000

func largeResponseKey(i int) string { return fmt.Sprintf("order-%04d", i) }

func largeResponse(i int) []byte { return bytes.Repeat([]byte{'1' + byte(i%9)}, largeResponseSize) }

// machineWithLargeResponses returns a machine with n outcomes, none of them in its cache, and a
// duplicate of each.
func machineWithLargeResponses(t *testing.T, n int) (tm *testMachine, e *byteCountingEngine, duplicates []*Command) {
	e = &byteCountingEngine{Engine: NewMemory()}
	tm = &testMachine{tb: t, m: New(e), now: t0}
	for i := range n {
		c := commitCmd(largeResponseKey(i), tm.mustApply(reserveCmd(largeResponseKey(i), "a")).Record.Token, "sha256-1")
		c.Response, c.HasResponse = largeResponse(i), true
		tm.mustApply(c)
		duplicates = append(duplicates, reserveCmd(largeResponseKey(i), "b"))
	}
	tm.m.store.cache, e.read, e.written = newRecordCache(), 0, 0
	return tm, e, duplicates
}

func TestCountingAReplayNeitherReadsNorWritesTheResponse(t *testing.T) {
	t.Parallel()
	tm, e, _ := machineWithLargeResponses(t, 1)
	for i, cache := range []string{"cold", "warm"} {
		e.read, e.written = 0, 0
		tm.mustApply(&Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{NodeId: "n1", Sequence: uint64(i + 1), Counts: []*fsmpb.ReplayCount{
			{Namespace: DefaultNamespace, Key: largeResponseKey(0), Token: tm.m.LastToken(), Count: 1},
		}}})
		if e.read+e.written >= largeResponseSize {
			t.Errorf("%s cache: counting a replay read %d bytes and wrote %d, want less than the response's %d",
				cache, e.read, e.written, largeResponseSize)
		}
		if r := tm.mustGetRecord(largeResponseKey(0)); r.Replays != uint64(i+1) ||
			!bytes.Equal(r.Response, largeResponse(0)) {
			t.Errorf("%s cache: %d replays, a response of %d bytes; want %d and the original response",
				cache, r.Replays, len(r.Response), i+1)
		}
	}
}

func TestReplaysLoadResponsesOnlyWithinAByteBudget(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(m *Machine, cmds []*Command, budget int) []Result{
		"through the log": func(m *Machine, cmds []*Command, budget int) []Result {
			return m.ApplyWithin(m.Index()+1, &Entry{Commands: cmds}, budget)
		},
		"from memory": func(m *Machine, cmds []*Command, budget int) (all []Result) {
			for _, c := range cmds {
				r, _ := m.ReplayWithin(c, t0, &budget)
				all = append(all, r)
			}
			return all
		},
	} {
		tm, e, duplicates := machineWithLargeResponses(t, 20)
		results := ask(tm.m, duplicates, 3*largeResponseSize)
		if e.read >= 4*largeResponseSize {
			t.Errorf("%s: replays read %d bytes with a budget of 3 responses, want less than %d",
				name, e.read, 4*largeResponseSize)
		}

		tm.mustApply(redactCmd(largeResponseKey(19)))
		for i, r := range results {
			whole, ok := tm.m.WithResponse(r.Record)
			if r.Outcome != OutcomeReplayed || r.Record.LacksResponse(t0) != (i >= 3) || ok != (i < 19) ||
				ok != bytes.Equal(whole.Response, largeResponse(i)) {
				t.Errorf("%s, key %d: %v with %d bytes, later %d; "+
					"want a replay, its response at once below key 3, later below 19",
					name, i, r.Outcome, len(r.Record.Response), len(whole.Response))
			}
		}
	}
}

func TestReplayBeforeARedactionInOneEntryHasTheResponse(t *testing.T) {
	t.Parallel()
	tm, _, again := machineWithLargeResponses(t, 1)
	r := tm.applyEntry(again[0], redactCmd(largeResponseKey(0)), again[0])
	if !bytes.Equal(r[0].Record.Response, largeResponse(0)) || r[2].Record.Response != nil ||
		tm.mustGetRecord(largeResponseKey(0)).Response != nil {
		t.Errorf("replays have %d bytes before the redaction and %d after it; "+
			"want the response, then none, and none stored", len(r[0].Record.Response), len(r[2].Record.Response))
	}
}

func TestSnapshotRestoreBatchesAndListPagesAreLimitedInBytes(t *testing.T) {
	t.Parallel()
	tm, _, _ := machineWithLargeResponses(t, 100)
	e := &byteCountingEngine{Engine: NewMemory()}
	m, err := ReadSnapshot(bytes.NewReader(snapshotOf(t, tm.m)), e)
	if err != nil || e.largestBatch > restoreBatch+largeResponseSize {
		t.Fatalf("restore: largest batch = %d bytes, error = %v; want at most %d",
			e.largestBatch, err, restoreBatch+largeResponseSize)
	}
	page, next := m.RecordsPage(DefaultNamespace, ListOptions{Limit: 100, Bytes: 2 * largeResponseSize}, tm.logAndLeaseTime())
	if len(page) != 2 || next != largeResponseKey(1) || !bytes.Equal(page[1].Response, largeResponse(1)) {
		t.Errorf("page limited to the bytes of 2 responses: %d records, next %q; want 2 whole ones, next %q",
			len(page), next, largeResponseKey(1))
	}
}
