package e2e

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/lab/nodetest"
)

// entryAndForwardCounts is what all nodes together have written and forwarded.
type entryAndForwardCounts struct{ entries, forwarded, local float64 }

func (n *nodesAPI) totalEntriesAndForwards() (c entryAndForwardCounts) {
	n.t.Helper()
	for i := range 3 {
		metrics := n.requireResponseStatus(200, n.get(i, "/metrics"))
		c.entries += n.parseMetric(i, metrics, "onced_log_entries_total")
		c.forwarded += n.parseMetric(i, metrics, "onced_forwarded_total")
		c.local += n.parseMetric(i, metrics, "onced_local_answers_total")
	}
	return c
}

// fewestEntriesAndForwardsOf runs f four times and returns its lowest costs. A single run may include entries
// that the cluster writes by itself, to count replays or to check its state.
func (n *nodesAPI) fewestEntriesAndForwardsOf(f func()) entryAndForwardCounts {
	n.t.Helper()
	least := entryAndForwardCounts{1e9, 1e9, 0}
	for range 4 {
		before := n.totalEntriesAndForwards()
		f()
		after := n.totalEntriesAndForwards()
		least.entries = min(least.entries, after.entries-before.entries)
		least.forwarded = min(least.forwarded, after.forwarded-before.forwarded)
		least.local = after.local - before.local
	}
	return least
}

// checkUnderStableLeader reports the faults that f finds. If the leader has changed meanwhile, as after a late
// heartbeat on a busy machine, it runs f again instead, up to four times in all.
func (n *nodesAPI) checkUnderStableLeader(f func(fault reportFailureFunc)) {
	n.t.Helper()
	for try := 1; ; try++ {
		n.awaitLeader()
		term := n.metric(0, "onced_term")
		var faults []string
		f(func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) })
		if len(faults) == 0 {
			return
		}
		n.awaitLeader()
		if n.metric(0, "onced_term") == term || try == 4 {
			for _, s := range faults {
				n.t.Errorf("try %d, begun in term %v: %s", try, term, s)
			}
			return
		}
	}
}

// TestBatchIsOneLogEntry: a batch is one log entry, as the Onced-Index of its response shows.
func TestBatchIsOneLogEntry(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)

	for i := range 3 {
		raised := []uint64{}
		for try := range 20 {
			first := n.requireResponseStatus(201, n.callOperation(i, "default", "reserve",
				map[string]any{"key": fmt.Sprintf("before-%d-%03d", i, try)})).logIndex()
			var items []map[string]any
			for k := range 200 {
				items = append(items, map[string]any{"op": "reserve", "key": fmt.Sprintf("batch-%d-%03d-%03d", i, try, k)})
			}

			a := n.requireResponseStatus(200, n.callOperation(i, "default", "batch", map[string]any{"operations": items}))
			if strings.Count(string(a.raw), `"outcome":"reserved"`) != 200 {
				t.Fatalf("batch of 200 new keys through n%d: got %s, want all reserved", i+1, a)
			}
			raised = append(raised, a.logIndex()-first)
			if a.logIndex() == first+1 {
				break
			}
		}
		if raised[len(raised)-1] != 1 {
			t.Errorf("batches through n%d raised Onced-Index by %v, want 1", i+1, raised)
		}
	}

	// Each item sees those before it, and the whole list has one time.
	a := n.callOperation(1, "default", "batch", map[string]any{"operations": []map[string]any{
		{"op": "reserve", "key": "batch-seen-0001", "attemptId": "attempt-0123456789"},
		{"op": "reserve", "key": "batch-seen-0001", "attemptId": "attempt-9876543210"},
		{"op": "cancel", "key": "batch-seen-0002", "reason": "r"},
		{"op": "reserve", "key": "batch-seen-0002"},
		{"op": "nothing", "key": "batch-seen-0003"},
	}})
	for _, want := range []string{
		`{"status":201,`, `{"status":409,`, `"code":"idempotency_in_flight"`,
		`{"status":200,`, `"code":"idempotency_cancelled"`, `{"status":400,`,
	} {
		if !strings.Contains(string(a.raw), want) {
			t.Errorf("batch whose items depend on earlier ones: want %s in %s", want, a)
		}
	}
}

// TestLocalReplayNeedsNoLeaderOrLogEntry: a settled key is answered by the node that is
// asked, without the leader and the log.
func TestLocalReplayNeedsNoLeaderOrLogEntry(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	n.setPolicy("rerun-ns", `{"onExpired":"rerun"}`)
	keys := map[string]string{"default": "local-key-0001", "rerun-ns": "local-key-0001"}
	for ns, key := range keys {
		token := n.requireResponseStatus(201, n.callOperation(0, ns, "reserve", map[string]any{"key": key, "request": 1})).Token
		n.requireResponseStatus(200, n.callOperation(0, ns, "commit", map[string]any{"key": key, "token": token, "response": "r"}))
	}
	n.requireResponseStatus(201, n.callOperation(0, "default", "reserve",
		map[string]any{"key": "local-held-0001", "request": 1, "lease": "10m"}))
	n.awaitSameState(0, 1, 2)

	n.checkUnderStableLeader(func(fault reportFailureFunc) {
		leader := n.awaitLeader()
		for i := range 3 {
			ask := func(ns, key string, request, status int) func() {
				return func() {
					for range 20 {
						a := n.requireResponseStatus(status, n.callOperation(i, ns, "reserve", map[string]any{"key": key, "request": request}))
						if a.header.Get("Onced-Leader") != "n"+strconv.Itoa(leader+1) || a.header.Get("Onced-Node") != "n"+strconv.Itoa(i+1) {
							fault("n%d responded with Onced-Node %s, Onced-Leader %s, want itself and n%d",
								i+1, a.header.Get("Onced-Node"), a.header.Get("Onced-Leader"), leader+1)
						}
					}
				}
			}

			if c := n.fewestEntriesAndForwardsOf(ask("default", keys["default"], 1, 200)); c != (entryAndForwardCounts{local: 20}) {
				fault("20 replays from n%d cost %+v, want 20 local responses and nothing else", i+1, c)
			}

			// So is a batch of replays. One item that needs the log would send the whole batch there.
			items := []map[string]any{}
			for range 20 {
				items = append(items, map[string]any{"op": "reserve", "key": keys["default"], "request": 1})
			}
			if c := n.fewestEntriesAndForwardsOf(func() { n.batch(i, "default", items) }); c != (entryAndForwardCounts{local: 20}) {
				fault("a batch of 20 replays from n%d cost %+v, want 20 local responses and nothing else", i+1, c)
			}

			// A node never refuses from its local state, and never replays from it under the rerun policy.
			for what, f := range map[string]func(){
				"a conflict":           ask("default", keys["default"], 2, 422),
				"a replay under rerun": ask("rerun-ns", keys["rerun-ns"], 1, 200),
				"in flight":            ask("default", "local-held-0001", 1, 409),
				"a commit that is there": func() {
					n.callOperation(i, "default", "commit", map[string]any{"key": "local-held-0001", "token": "1"})
				},
			} {
				c := n.fewestEntriesAndForwardsOf(f)
				if c.entries == 0 || (i != leader) != (c.forwarded > 0) {
					fault("%s asked of n%d cost %+v, want a log entry, and a forward only from a follower", what, i+1, c)
				}
			}
		}
	})
}

// TestWaitingDuplicatesWriteNoLogEntries: waiting duplicates cause no log entries, however
// many they are. After the commit, each node replays to them from its local state.
func TestWaitingDuplicatesWriteNoLogEntries(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	const each = 30
	try := 0
	n.checkUnderStableLeader(func(fault reportFailureFunc) {
		try++
		key := fmt.Sprintf("parked-key-%04d", try)
		token := n.requireResponseStatus(201, n.callOperation(0, "default", "reserve", map[string]any{"key": key, "lease": "5m"})).Token
		n.awaitSameState(0, 1, 2)
		before := n.totalEntriesAndForwards()

		var answers [3 * each]*apiResponse
		var group sync.WaitGroup
		for k := range answers {
			group.Go(func() {
				answers[k] = n.callOperation(k%3, "default", "reserve", map[string]any{"key": key, "wait": "60s"})
			})
		}
		nodetest.Eventually(t, "all duplicates are parked", func() bool {
			return n.metric(0, "onced_parked_calls") == each && n.metric(1, "onced_parked_calls") == each && n.metric(2, "onced_parked_calls") == each
		})
		parked := n.totalEntriesAndForwards()

		n.requireResponseStatus(200, n.callOperation(1, "default", "commit", map[string]any{"key": key, "token": token, "response": "all"}))
		group.Wait()
		after := n.totalEntriesAndForwards()
		for k, a := range answers {
			if a.status != 200 || a.Outcome != "replayed" || string(a.Record.Response) != `"all"` {
				fault("waiting duplicate %d through n%d: got %s, want a replay of the commit", k, k%3+1, a)
			}
		}

		// A state check may add one entry, which is not forwarded.
		if d := parked.entries - before.entries; d > 1 || parked.forwarded != before.forwarded {
			fault("%d parked duplicates cost %v entries and %v forwards, want at most 1 and 0",
				3*each, d, parked.forwarded-before.forwarded)
		}
		if d := after.entries - parked.entries; d > 6 {
			fault("the commit and the replays to the parked duplicates cost %v entries, want at most 6", d)
		}
		if after.local-parked.local != 3*each {
			fault("%v of %d parked duplicates got a local response, want all", after.local-parked.local, 3*each)
		}
	})
}

// TestReadWithMinIndexIsNeverOlder: a read that names an index sees at least that, on any node, or
// says that it cannot.
func TestReadWithMinIndexIsNeverOlder(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	for k := range 60 {
		key := fmt.Sprintf("minindex-%04d", k)
		a := n.requireResponseStatus(201, n.callOperation(k%3, "default", "reserve", map[string]any{"key": key}))
		for i := range 3 {
			r := n.get(i, fmt.Sprintf("/v1/namespaces/default/records/%s?consistency=local&minIndex=%d", key, a.logIndex()))
			if r.status != 200 || r.logIndex() < a.logIndex() {
				t.Errorf("local read from n%d: got %s at index %d, want 200 at minIndex %d or later", i+1, r, r.logIndex(), a.logIndex())
			}
		}
	}
	for i := range 3 {
		began := time.Now()
		a := n.do(i, "GET", "/v1/namespaces/default/records/minindex-0000?consistency=local&minIndex=999999999", "", "Onced-Timeout", "200ms")
		if a.status != 503 || a.Code != "idempotency_unavailable" || a.Applied != "no" || !a.Retryable || a.header.Get("Retry-After") == "" {
			t.Errorf("read from n%d with an unreachable minIndex: got %s, "+
				"want a retryable 503 idempotency_unavailable with applied no and Retry-After", i+1, a)
		}
		t.Logf("n%d gave up after %v of 200ms", i+1, time.Since(began).Round(time.Millisecond))
	}
}

// TestB61_AllNodesReplayTheSameRecord: all nodes replay the same record for a key.
func TestB61_AllNodesReplayTheSameRecord(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	for k := range 30 {
		key := fmt.Sprintf("round-robin-%04d", k)
		ask := func(i int) *apiResponse {
			return n.callOperation(i%3, "default", "reserve", map[string]any{"key": key, "request": map[string]any{"k": k}})
		}
		grant := n.requireResponseStatus(201, ask(k))
		n.requireResponseStatus(200, n.do((k+1)%3, "POST", "/v1/namespaces/default/commit",
			`{"key":"`+key+`","token":"`+grant.Token+`","response":{ "n" : 1.50, "s":"\u00e9\/", "big":12345678901234567890 }}`))
		var first []byte
		for i := range 9 {
			a := n.requireResponseStatus(200, ask(k+1+i))
			at := bytes.Index(a.raw, []byte(`"record":`))
			record, _, _ := bytes.Cut(a.raw[at:], []byte(`"replays":`)) // replays are counted as they come
			if first == nil {
				first = record
				if !bytes.Contains(record, []byte(`"response":{"n":1.50,"s":"\u00e9\/","big":12345678901234567890}`)) {
					t.Errorf("the replay does not keep the committed response's numbers and escapes: %s", record)
				}
			}
			if a.Outcome != "replayed" || a.header.Get("Idempotent-Replayed") != "true" || !bytes.Equal(record, first) {
				t.Errorf("duplicate %d: got %s, want a replay, marked as one, of the record %s", i, a, first)
			}
		}
	}
}

// TestReplaysAreCounted: the count reaches all nodes through the log, and no replay counts twice.
func TestReplaysAreCounted(t *testing.T) {
	t.Parallel()
	n := startDevCluster(t)
	const key = "counted-key-0001"
	token := n.requireResponseStatus(201, n.callOperation(0, "default", "reserve", map[string]any{"key": key})).Token
	done := n.requireResponseStatus(200, n.callOperation(1, "default", "commit", map[string]any{"key": key, "token": token}))
	for k := range 33 {
		n.requireResponseStatus(200, n.callOperation(k%3, "default", "reserve", map[string]any{"key": key}))
	}
	nodetest.Eventually(t, "33 replays are counted", func() bool { return n.readRecord(0, "default", key).Replays >= 33 })
	n.awaitSameState(0, 1, 2)
	for i := range 3 {
		if r := n.readRecord(i, "default", key); r.Replays != 33 || r.Version != done.Record.Version || r.LastReplayedAt == "" {
			t.Errorf("record on n%d = %s, want 33 replays, lastReplayedAt and an unchanged version", i+1, recordJSON(r))
		}
	}
}

// TestReservesBehindAStalledLogAreBatched: commands that arrive while the log is stalled are batched, so that one
// entry takes all that wait. Several may be under way before it, because busy nodes count as distant.
func TestReservesBehindAStalledLogAreBatched(t *testing.T) {
	t.Parallel()
	// A leader that puts up with silent followers for 1.5 s.
	c := startSecureCluster(t, "--raft-multiplier", "10")

	for try := 1; ; try++ {
		leader := c.awaitLeader()
		c.requireResponseStatus(201, c.callOperation(leader, "default", "reserve",
			map[string]any{"key": fmt.Sprintf("held-up-first-%d", try)}))
		commands := c.metric(leader, "onced_log_commands_total")
		term := c.metric(leader, "onced_term")

		for i := range 3 {
			if i != leader {
				c.proc[i].Signal(syscall.SIGSTOP)
			}
		}

		var answers [64]*apiResponse
		var group sync.WaitGroup
		for k := range answers {
			group.Go(func() {
				answers[k] = c.callOperation(leader, "default", "reserve",
					map[string]any{"key": fmt.Sprintf("held-up-%d-%04d", try, k), "lease": "10m"})
			})
		}

		nodetest.Eventually(t, "64 reserves are under way", func() bool {
			return c.metric(leader, "onced_log_commands_total")-commands+c.metric(leader, "onced_waiting_commands") >= 64 ||
				c.metric(leader, "onced_leader") == 0
		})
		for i := range 3 {
			c.proc[i].Signal(syscall.SIGCONT)
		}
		group.Wait()
		c.awaitReady(0, 1, 2)

		// On a busy machine the leader steps down first, and the election can outlast a call.
		if c.metric(leader, "onced_term") != term && try < 3 {
			continue
		}

		indexes := map[uint64]int{}
		for k, a := range answers {
			if a.status != 201 || a.Attempt != 1 {
				t.Errorf("reserve %d behind a stalled log: got %s, want 201 with attempt 1", k, a)
			}
			indexes[a.logIndex()]++
		}
		if most := storage.MaxEntriesUnderWay + 1; len(indexes) > most {
			t.Errorf("64 reserves that waited are in the entries %v, want at most %d entries", indexes, most)
		}
		return
	}
}
