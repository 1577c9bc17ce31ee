package proposal

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/fsm"
)

func proposalInNamespace(namespace string, commands int) *Proposal {
	var cmds []*fsm.Command
	for range commands {
		cmds = append(cmds, &fsm.Command{Namespace: namespace})
	}
	return New(context.Background(), cmds)
}

// TestAFloodDoesNotStarveOtherNamespaces fills the queue from one namespace. Another
// namespace can still add a proposal, and it is taken second.
func TestAFloodDoesNotStarveOtherNamespaces(t *testing.T) {
	t.Parallel()
	q := newFairQueue(1000)
	for i := range 1000 {
		if !q.push(proposalInNamespace("flood", 1)) {
			t.Fatalf("proposal %d is refused by a queue for 1000", i)
		}
	}
	if q.push(proposalInNamespace("flood", 1)) {
		t.Error("one namespace may queue more than the queue's bound")
	}

	for range 10 {
		if !q.push(proposalInNamespace("calm", 1)) {
			t.Fatal("one namespace fills the queue, and another is refused")
		}
	}

	// Small batches check that a turn continues where the last batch ended.
	var got []string
	for range 3 {
		for _, p := range q.takeBatch(nil, 7, MaxEntryBytes) {
			got = append(got, p.queueGroupName())
		}
	}
	for i, name := range got {
		want := []string{"flood", "calm"}[i%2]
		if i == 20 {
			want = "flood" // no other namespace is waiting
		}
		if name != want {
			t.Fatalf("turn %d went to the namespace %s, want %s", i, name, want)
		}
	}
	if w := q.queuedCommands(); len(got) != 21 || w != 989 {
		t.Errorf("%d taken, %d wait, want 21 and 989", len(got), w)
	}
}

// TestQueueNeverHoldsTwiceItsBound pushes from more and more namespaces.
func TestQueueNeverHoldsTwiceItsBound(t *testing.T) {
	t.Parallel()
	q := newFairQueue(100)
	for i := range 1000 {
		q.push(proposalInNamespace(fmt.Sprint("ns", i%37), 1+i%50))
		if w := q.queuedCommands(); w > 200 {
			t.Fatalf("%d commands are in a queue for 100, want at most 200", w)
		}
	}
	sum := 0
	for batch := q.takeBatch(nil, 60, MaxEntryBytes); len(batch) > 0; batch = q.takeBatch(nil, 60, MaxEntryBytes) {
		for _, p := range batch {
			sum += p.queueWeight()
		}
	}
	if sum == 0 || q.queuedCommands() != 0 || len(q.others.children) != 0 {
		t.Errorf("draining took %d commands, and left %d in %d groups; want some taken and none left",
			sum, q.queuedCommands(), len(q.others.children))
	}
}

func TestProposalBatchesAreLimitedInCommandsAndBytes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		lists    []int // commands of each proposal; 0: a strong read
		bytes    int   // of each
		most     int
		mostByte int
		want     []int // proposals in each batch
	}{
		{"all fit", []int{1, 0, 3}, 10, 4, 100, []int{3}},
		{"one more command", []int{1, 3, 1}, 10, 4, 100, []int{2, 1}},
		{"a list is not split", []int{3, 3, 3}, 10, 5, 100, []int{1, 1, 1}},
		{"one larger than a batch goes alone", []int{9, 1}, 10, 4, 100, []int{1, 1}},
		{"bytes", []int{1, 1, 1}, 60, 4, 120, []int{2, 1}},
		{"one of more bytes than a batch", []int{1, 1}, 200, 4, 100, []int{1, 1}},
	} {
		q := newFairQueue(1000)
		for i, n := range tt.lists {
			p := proposalInNamespace("one", n)
			p.Bytes = tt.bytes
			if n == 1 && i > 0 {
				p.Commands[0].Namespace = "other"
			}
			q.push(p)
		}

		var got []int
		for batch := q.takeBatch(nil, tt.most, tt.mostByte); len(batch) > 0; batch = q.takeBatch(nil, tt.most, tt.mostByte) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: batches of %v proposals, want %v", tt.name, got, tt.want)
		}
	}
}

func reserveProposal(ctx context.Context, key string) *Proposal {
	return New(ctx, []*fsm.Command{reserveCmd(key)})
}

// TestAStormOnOneKeyTakesLittleOfABatch queues 200 reserves of one key and then other
// commands of the same namespace. The next batch has all the others, including the
// commit of the busy key. The reserves follow in their order.
func TestAStormOnOneKeyTakesLittleOfABatch(t *testing.T) {
	t.Parallel()
	q := newFairQueue(maxQueuedCommands)
	ctx := context.Background()
	order := map[*Proposal]int{}
	for i := range 200 {
		p := reserveProposal(ctx, "storm-key")
		order[p] = i
		q.push(p)
	}
	for i := range 30 {
		q.push(reserveProposal(ctx, fmt.Sprintf("calm-key-%d", i)))
	}
	q.push(New(ctx, []*fsm.Command{commitCmd("storm-key", 1)}))

	next := 0
	for n := 0; q.queuedCommands() > 0; n++ {
		batch := q.takeBatch(nil, MaxEntryCommands, MaxEntryBytes)
		storm := 0
		for _, p := range batch {
			if at, ok := order[p]; ok {
				if at != next {
					t.Fatalf("batch %d: reserve %d is taken before %d", n, at, next)
				}
				next++
				storm++
			}
		}
		// The storm is alone from the second batch on, and the queue knows it from
		// the third.
		if most := []int{maxSameKey, maxSameKey, maxSameAlone}[min(n, 2)]; storm > most {
			t.Errorf("batch %d has %d reserves of one key, want at most %d", n, storm, most)
		}
		if n == 0 && len(batch)-storm != 31 {
			t.Errorf("only %d of 31 other commands are in the first batch, want none to wait behind the hot key",
				len(batch)-storm)
		}
	}

	if next != 200 || len(q.others.children) != 0 {
		t.Errorf("%d reserves of the hot key were taken, and %d groups are left; want 200 and 0",
			next, len(q.others.children))
	}
}

// TestAStormOnOneKeyDoesNotFillTheQueue adds reserves of one key until they are
// refused. Other keys of the namespace are still admitted. Callers that leave free
// their slots.
func TestAStormOnOneKeyDoesNotFillTheQueue(t *testing.T) {
	t.Parallel()
	q := newFairQueue(1000)
	var storm []*Proposal
	for {
		p := reserveProposal(context.Background(), "storm-key")
		if !q.push(p) {
			break
		}
		storm = append(storm, p)
	}
	if len(storm) > 1000/sameKeyQueueDivisor+maxSameKey {
		t.Errorf("reserves of one key fill %d of the queue's 1000 slots, want at most %d",
			len(storm), 1000/sameKeyQueueDivisor+maxSameKey)
	}

	for i := range 500 {
		if !q.push(reserveProposal(context.Background(), fmt.Sprintf("calm-key-%d", i))) {
			t.Fatalf("other key %d is refused after a storm on one key", i)
		}
	}

	for _, p := range storm {
		p.state.Store(proposalAbandoned)
	}
	first := q.takeBatch(nil, MaxEntryCommands, MaxEntryBytes)
	second := q.takeBatch(nil, MaxEntryCommands, MaxEntryBytes)
	if len(first) != 500 || len(second) != 0 || q.queuedCommands() != 0 || len(q.others.children) != 0 {
		t.Errorf("batches of %d and %d taken, %d still wait in %d groups; want 500, and the abandoned ones gone",
			len(first), len(second), q.queuedCommands(), len(q.others.children))
	}
}

func TestProposalQueuePushWakesGoroutinesWaitingForABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newFairQueue(10)
		got := make(chan int, 2)
		for range 2 {
			go func() { got <- len(q.waitForBatch(t.Context(), nil, 1, MaxEntryBytes)) }()
		}
		synctest.Wait()
		q.push(proposalInNamespace("a", 1))
		q.push(proposalInNamespace("b", 1))
		if first, second := <-got, <-got; first != 1 || second != 1 {
			t.Error("two proposals were pushed, but two waiting takers did not get one each")
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if len(q.waitForBatch(ctx, nil, 1, MaxEntryBytes)) != 0 {
			t.Error("a cancelled wait on an empty queue returned a batch")
		}
	})
}

func TestTheProposalQueueIsBoundedInBytes(t *testing.T) {
	t.Parallel()
	q, c, held := newFairQueue(maxQueuedCommands), commitCmd("large-1", 1), 0
	c.Response = make([]byte, 256<<10)
	for q.push(New(t.Context(), []*fsm.Command{c})) {
		held += len(c.Response)
	}
	if held != 64<<20 {
		t.Errorf("the queue accepted %d bytes before it refused, want 64 MiB", held)
	}
}

// BenchmarkQueueWithFewCallers pushes and takes a claim and an outcome, as a node with few callers does.
func BenchmarkQueueWithFewCallers(b *testing.B) {
	proposals := []*Proposal{reserveProposal(b.Context(), "order-1"), New(b.Context(), []*fsm.Command{commitCmd("order-2", 1)})}
	q := newFairQueue(maxQueuedCommands)
	var batch []*Proposal
	b.ReportAllocs()
	for b.Loop() {
		for _, p := range proposals {
			p.state.Store(proposalWaiting)
			q.push(p)
			batch = q.takeBatch(batch[:0], MaxEntryCommands, MaxEntryBytes)
		}
	}
}

// BenchmarkQueue pushes and takes proposals, a batch at a time.
func BenchmarkQueue(b *testing.B) {
	for _, storm := range []bool{false, true} {
		b.Run(fmt.Sprintf("samekey=%t", storm), func(b *testing.B) {
			var proposals []*Proposal
			for i := range 256 {
				key := "storm-key"
				if !storm {
					key = fmt.Sprint("calm-key-", i)
				}
				proposals = append(proposals, reserveProposal(context.Background(), key))
			}
			q := newFairQueue(maxQueuedCommands)
			var batch []*Proposal
			b.ReportAllocs()
			for i := 0; i < b.N; i += len(proposals) {
				for _, p := range proposals {
					p.state.Store(proposalWaiting)
					q.push(p)
				}
				for q.queuedCommands() > 0 {
					batch = q.takeBatch(batch[:0], MaxEntryCommands, MaxEntryBytes)
				}
			}
		})
	}
}
