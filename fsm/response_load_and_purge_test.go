package fsm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/onced/onced/fsm/fsmpb"
)

// metered is an engine that counts bytes.
type metered struct {
	Engine
	read, written, largestBatch int
}

func (e *metered) Get(key, room []byte) ([]byte, bool) {
	b, ok := e.Engine.Get(key, room)
	e.read += len(b) - len(room)
	return b, ok
}

func (e *metered) Commit(changes []Change, cleared ...Span) {
	batch := 0
	for _, c := range changes {
		batch += len(c.Value)
	}
	e.written, e.largestBatch = e.written+batch, max(e.largestBatch, batch)
	e.Engine.Commit(changes, cleared...)
}

const largeSize = 60_000

func largeKey(i int) string      { return fmt.Sprintf("order-%04d", i) }
func largeResponse(i int) []byte { return bytes.Repeat([]byte{'1' + byte(i%9)}, largeSize) }

// withLargeResponses returns a machine with n outcomes, none of them in its cache, and a
// duplicate of each.
func withLargeResponses(t *testing.T, n int) (g *rig, e *metered, duplicates []*Command) {
	e = &metered{Engine: NewMemory()}
	g = &rig{tb: t, m: New(e), now: t0}
	for i := range n {
		c := commit(largeKey(i), g.must(reserve(largeKey(i), "a")).Record.Token, "sha256-1")
		c.Response, c.HasResponse = largeResponse(i), true
		g.must(c)
		duplicates = append(duplicates, reserve(largeKey(i), "b"))
	}
	g.m.store.cache, e.read, e.written = newRecordCache(), 0, 0
	return g, e, duplicates
}

func TestCountingAReplayLeavesTheResponseAlone(t *testing.T) {
	t.Parallel()
	g, e, _ := withLargeResponses(t, 1)
	for i, cache := range []string{"cold", "warm"} {
		e.read, e.written = 0, 0
		g.must(&Command{Op: fsmpb.Op_OP_REPLAYS, Replays: &fsmpb.ReplayBatch{NodeId: "n1", Sequence: uint64(i + 1), Counts: []*fsmpb.ReplayCount{
			{Namespace: DefaultNamespace, Key: largeKey(0), Token: g.m.LastToken(), Count: 1},
		}}})
		if e.read+e.written >= largeSize {
			t.Errorf("%s cache: counting a replay read %d bytes and wrote %d, want less than the response's %d", cache, e.read, e.written, largeSize)
		}
		if r := g.rec(largeKey(0)); r.Replays != uint64(i+1) || !bytes.Equal(r.Response, largeResponse(0)) {
			t.Errorf("%s cache: %d replays, a response of %d bytes; want %d and the original response", cache, r.Replays, len(r.Response), i+1)
		}
	}
}

func TestResponsesAreReadWithinABudget(t *testing.T) {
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
		g, e, duplicates := withLargeResponses(t, 20)
		results := ask(g.m, duplicates, 3*largeSize)
		if e.read >= 4*largeSize {
			t.Errorf("%s: replays read %d bytes with a budget of 3 responses, want less than %d", name, e.read, 4*largeSize)
		}
		g.must(redact(largeKey(19)))
		for i, r := range results {
			whole, ok := g.m.WithResponse(r.Record)
			if r.Outcome != OutcomeReplayed || r.Record.LacksResponse(t0) != (i >= 3) || ok != (i < 19) || ok != bytes.Equal(whole.Response, largeResponse(i)) {
				t.Errorf("%s, key %d: %v with %d bytes, later %d; want a replay, its response at once below key 3, later below 19", name, i, r.Outcome, len(r.Record.Response), len(whole.Response))
			}
		}
	}
}

func TestAReplayBeforeARedactionInOneEntry(t *testing.T) {
	t.Parallel()
	g, _, again := withLargeResponses(t, 1)
	r := g.entry(again[0], redact(largeKey(0)), again[0])
	if !bytes.Equal(r[0].Record.Response, largeResponse(0)) || r[2].Record.Response != nil || g.rec(largeKey(0)).Response != nil {
		t.Errorf("replays have %d bytes before the redaction and %d after it; want the response, then none, and none stored", len(r[0].Record.Response), len(r[2].Record.Response))
	}
}

func TestRestoresAndPagesAreLimitedInBytes(t *testing.T) {
	t.Parallel()
	g, _, _ := withLargeResponses(t, 100)
	e := &metered{Engine: NewMemory()}
	m, err := ReadSnapshot(bytes.NewReader(snapshotOf(t, g.m)), e)
	if err != nil || e.largestBatch > restoreBatch+largeSize {
		t.Fatalf("restore: largest batch = %d bytes, error = %v; want at most %d", e.largestBatch, err, restoreBatch+largeSize)
	}
	page, next := m.Records(DefaultNamespace, ListOptions{Limit: 100, Bytes: 2 * largeSize}, g.moment())
	if len(page) != 2 || next != largeKey(1) || !bytes.Equal(page[1].Response, largeResponse(1)) {
		t.Errorf("page limited to the bytes of 2 responses: %d records, next %q; want 2 whole ones, next %q", len(page), next, largeKey(1))
	}
}

func TestOnlyWhatIsNewNeedsRoom(t *testing.T) {
	t.Parallel()
	g, _, again := withLargeResponses(t, 1)
	token := g.must(reserve("pending-1", "a")).Record.Token
	g.must(release("released-1", g.must(reserve("released-1", "a")).Record.Token))
	traded := g.must(trade("trade:one", "a")).Record
	g.must(commit(traded.Key, traded.Token, "sha256-1"))
	renamed := reserve("new-name-1", "a")
	renamed.FormerKeys = []string{largeKey(0)}
	for c, want := range map[*Command]bool{
		reserve("unknown-1", "a"): true, reserve("released-1", "b"): true, trade("trade:two", "a"): true, settle(): true,
		again[0]: false, renamed: false, trade("trade:one", "b"): false, reserve("pending-1", "a"): false,
		commit("pending-1", token, "sha256-1"): false, redact(largeKey(0)): false, sweep(1): false,
	} {
		if got := g.m.NeedsRoom(c, g.now); got != want {
			t.Errorf("NeedsRoom(%v) = %v, want %v", c, got, want)
		}
	}
	if !g.m.NeedsRoom(trade("trade:one", "b"), g.now.Add(time.Hour)) {
		t.Error("NeedsRoom = false for the same trade after its window, want true")
	}
}
