package proposal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	opReserve = fsmpb.Op_OP_RESERVE
	opCommit  = fsmpb.Op_OP_COMMIT
)

var outcomeOps = []fsmpb.Op{opCommit, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_DOUBT, fsmpb.Op_OP_EXTEND}

// proposalWithOp returns a call with a list of equal commands.
func proposalWithOp(namespace, credential string, op fsmpb.Op, commands int) *Proposal {
	p := proposalInNamespace(namespace, commands)
	p.Basis.Credential = credential
	for _, c := range p.Commands {
		c.Op = op
	}
	return p
}

func fillQueueUntilRefused(q *fairQueue, namespace, credential string, op fsmpb.Op, commands int) {
	for q.push(proposalWithOp(namespace, credential, op, commands)) {
	}
}

func takeNextBatch(q *fairQueue) []*Proposal {
	return q.takeBatch(nil, MaxEntryCommands, MaxEntryBytes)
}

// countDequeuedCommandsByGroup counts the commands of 40 batches, by namespace and by credential. Before each
// batch, refill adds calls.
func countDequeuedCommandsByGroup(refill func(q *fairQueue)) map[string]int {
	q, served := newFairQueue(maxQueuedCommands), map[string]int{}
	for range 40 {
		refill(q)
		for _, p := range takeNextBatch(q) {
			served[p.queueGroupName()] += len(p.Commands)
			served[p.Basis.Credential] += len(p.Commands)
			served["all"] += len(p.Commands)
		}
	}
	return served
}

func TestTheQueueServesOutcomesBeforeClaims(t *testing.T) {
	t.Parallel()
	for _, list := range []int{1, 64, idem.MaxListItems} {
		q := newFairQueue(maxQueuedCommands)
		for _, namespace := range []string{"shop", "b", "c"} {
			fillQueueUntilRefused(q, namespace, "flood", opReserve, list)
		}
		for i := range 200 {
			if !q.push(proposalWithOp("shop", "flood", outcomeOps[i%len(outcomeOps)], 1)) {
				t.Fatalf("the queue is full of reserves in lists of %d: outcome %d is refused, want it admitted",
					list, i)
			}
		}
		if outcomes := CountLeadingOutcomesAndRenewals(CommandsOfBatch(takeNextBatch(q))); outcomes != 200 {
			t.Errorf("reserves in lists of %d: the next batch begins with %d outcomes, want all 200", list, outcomes)
		}
	}
}

func TestAFloodOfOutcomesStarvesNobody(t *testing.T) {
	t.Parallel()
	for _, lists := range [][2]int{{1, 1}, {511, 1}, {1000, 64}, {1, 1000}} {
		served := countDequeuedCommandsByGroup(func(q *fairQueue) {
			fillQueueUntilRefused(q, "flood", "false", opCommit, lists[0])
			fillQueueUntilRefused(q, "calm", "settles", opCommit, 1)
			fillQueueUntilRefused(q, "flood", "claims", opReserve, lists[1])
			if q.queuedCommands() > 3*maxQueuedCommands {
				t.Fatalf("%d commands are queued, want at most %d", q.queuedCommands(), 3*maxQueuedCommands)
			}
		})
		if served["claims"] < 40*MaxEntryCommands/4 || served["settles"] < served["false"]-lists[0] {
			t.Errorf("flood of outcomes, lists of %v: served %v; want a quarter for claims, and equal shares of outcomes",
				lists, served)
		}
	}
}

func TestAListWithOneClaimGetsNoQueuePriority(t *testing.T) {
	t.Parallel()
	q := newFairQueue(maxQueuedCommands)
	fillQueueUntilRefused(q, "shop", "flood", opReserve, 1)
	for _, at := range []int{0, 9} {
		p := proposalWithOp("shop", "flood", opCommit, 10)
		p.Commands[at].Op = opReserve
		if q.push(p) {
			t.Errorf("a list of outcomes with a claim at position %d is admitted to a queue that is full of claims", at)
		}
	}
}

func TestAnAbandonDoesNotOvertakeItsReserveInTheQueue(t *testing.T) {
	t.Parallel()
	for _, forwarder := range []string{"", "n2"} {
		q := newFairQueue(maxQueuedCommands)
		var sent []*Proposal
		for _, op := range []fsmpb.Op{opReserve, fsmpb.Op_OP_ABANDON} {
			p := proposalWithOp("shop", "till", op, 1)
			p.Commands[0].Key, p.Forwarder = "order-1", forwarder
			q.push(p)
			sent = append(sent, p)
		}
		if !slices.Equal(takeNextBatch(q), sent) {
			t.Errorf("forwarder %q: the batch does not have the reserve first and its abandon second", forwarder)
		}
	}
}

func TestAFloodDoesNotStarveOtherCredentials(t *testing.T) {
	t.Parallel()
	for _, op := range []fsmpb.Op{opReserve, opCommit} {
		q := newFairQueue(maxQueuedCommands)
		fillQueueUntilRefused(q, "shop", "flood", op, 64)
		fillQueueUntilRefused(q, "other", "flood", op, 1)
		var calm []*Proposal
		for range 50 {
			calm = append(calm, proposalWithOp("shop", "calm", op, 1))
			if !q.push(calm[len(calm)-1]) {
				t.Fatalf("one credential floods the queue with %v, and another credential is refused", op)
			}
		}
		if q.queuedCommands() > maxQueuedCommands+maxQueuedCommands/2 {
			t.Errorf("%v: a second credential has enlarged its namespace's share: %d commands wait", op, q.queuedCommands())
		}
		if !slices.Contains(takeNextBatch(q), calm[49]) {
			t.Errorf("%v: the other credential waits behind the flood", op)
		}
	}
}

func TestManyCredentialsDoNotEnlargeANamespacesQueueShare(t *testing.T) {
	t.Parallel()
	served := countDequeuedCommandsByGroup(func(q *fairQueue) {
		for i := range 100 {
			fillQueueUntilRefused(q, "many", fmt.Sprint("token-", i), opReserve, 1)
		}
		for i := range MaxEntryCommands {
			if !q.push(proposalWithOp("one", "only", opReserve, 1)) && i < MaxEntryCommands/2 {
				t.Fatalf("100 credentials of one namespace flood the queue, and call %d of another namespace is refused",
					i)
			}
		}
	})
	if served["many"] != served["one"] || served["token-0"] > served["token-99"]+50 {
		t.Errorf("served %d commands of 100 credentials (first %d, last %d) and %d of one; want equal shares",
			served["many"], served["token-0"], served["token-99"], served["one"])
	}
}

func TestLongListsGetNoLargerQueueShare(t *testing.T) {
	t.Parallel()
	for _, namespace := range []string{"shop", "other"} {
		list := proposalWithOp(namespace, "lists", opReserve, 0)
		list.state.Store(proposalTaken)
		served := countDequeuedCommandsByGroup(func(q *fairQueue) {
			if list.state.Load() == proposalTaken { // it sends one at a time, so its share is often empty
				list = proposalWithOp(namespace, "lists", opReserve, 500)
				q.push(list)
			}
			fillQueueUntilRefused(q, "shop", "singles", opReserve, 1)
		})
		if served["lists"] == 0 || served["lists"] > served["singles"]+500 || served["singles"] > 2*served["lists"] {
			t.Errorf("long lists in namespace %s beside single calls: served %v, want about equal shares",
				namespace, served)
		}
	}
}

func TestAbandonedMessagesDoNotFillTheQueue(t *testing.T) {
	t.Parallel()
	q := newFairQueue(maxQueuedCommands)
	for i := range 20 {
		p := proposalWithOp("shop", "", opReserve, idem.MaxListItems)
		p.Forwarder = "n2"
		if !q.push(p) {
			t.Fatalf("forwarded message %d is refused, although all earlier ones were abandoned", i)
		}
		p.state.Store(proposalAbandoned)
	}
	if q.queuedCommands() > maxQueuedCommands/2 {
		t.Errorf("%d abandoned commands are queued, want at most %d", q.queuedCommands(), maxQueuedCommands/2)
	}
}

func TestEachFollowerHasItsOwnQueueShare(t *testing.T) {
	t.Parallel()
	q := newFairQueue(maxQueuedCommands)
	messageOf := func(follower string) *Proposal {
		p := proposalWithOp("shop", "", opReserve, idem.MaxListItems)
		p.Forwarder = follower
		return p
	}
	for q.push(messageOf("n2")) {
		continue
	}
	if !q.push(messageOf("n3")) {
		t.Error("the messages of n2 keep those of n3 out")
	}
}

// Whatever is pushed, the queue stays bounded, hands out each proposal once, and ends empty.
func TestTheQueueHandsOutEachRandomProposalExactlyOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const most = 200
	for seed := range nodetest.RaceShortOrLong[uint64](3, 20, 20) {
		r, q, waiting := rand.New(rand.NewPCG(seed, 0)), newFairQueue(most), map[*Proposal]bool{}
		take := func() {
			for _, p := range q.takeBatch(nil, 30, MaxEntryBytes) {
				if !waiting[p] || len(p.done) > 0 {
					t.Fatalf("seed %d: a proposal was taken twice, or after it was abandoned or refused", seed)
				}
				delete(waiting, p)
			}
		}

		for range 1500 {
			op := []fsmpb.Op{opReserve, opCommit}[r.IntN(2)]
			p := proposalWithOp(fmt.Sprint(r.IntN(1+int(seed))), fmt.Sprint(r.IntN(21-int(seed))), op, []int{0, 1, 1, 1, 7, 40}[r.IntN(6)])
			p.Forwarder = []string{"", "", "", "n2"}[r.IntN(4)]
			for _, c := range p.Commands {
				c.Key = fmt.Sprint("order-", r.IntN(2))
			}
			if r.IntN(10) == 0 {
				p.state.Store(proposalAbandoned)
				q.push(p)
			} else if q.push(p) {
				waiting[p] = true
			}
			if q.queuedCommands() > 4*most+most/2 {
				t.Fatalf("seed %d: %d commands are queued, want at most %d", seed, q.queuedCommands(), 4*most+most/2)
			}
			if r.IntN(10) == 0 {
				take()
			}
		}

		for range 1000 {
			take()
		}
		for p := range waiting {
			if len(p.done) == 1 && p.out.Fate == Rejected && errors.Is(p.out.Err, ErrOverloaded) {
				delete(waiting, p) // displaced, and its caller knows
			}
		}
		if len(waiting)+q.queuedCommands()+q.forwarded+len(q.urgent.children)+len(q.others.children) != 0 {
			t.Errorf("seed %d: %d proposals were never taken, and %d commands are queued; want an empty queue",
				seed, len(waiting), q.queuedCommands())
		}
	}
}

func TestAFIFOThatIsNeverEmptyDoesNotGrow(t *testing.T) {
	t.Parallel()
	var f fifo
	f.push(nil)
	for range 10_000 {
		f.push(nil)
		f.popFirst()
	}
	if cap(f.items) > 16 {
		t.Errorf("a FIFO with at most 2 items has the capacity %d, want at most 16", cap(f.items))
	}
}

func TestTheProposalQueueAllocatesNothing(t *testing.T) {
	proposals := []*Proposal{
		reserveProposal(t.Context(), "order-1"),
		proposalWithOp("a", "x", opCommit, 1),
		proposalWithOp("a", "y", opReserve, 3),
	}
	q, batch := newFairQueue(maxQueuedCommands), []*Proposal(nil)
	allocations := testing.AllocsPerRun(1000, func() {
		for _, p := range proposals {
			p.state.Store(proposalWaiting)
			q.push(p)
		}
		batch = q.takeBatch(batch[:0], MaxEntryCommands, MaxEntryBytes)
	})
	if allocations != 0 || len(batch) != 3 {
		t.Errorf("the queue made %v allocations for a batch of %d calls, want 0 for 3", allocations, len(batch))
	}
}

// A follower's message begins with a call of the flood, and has calls of others behind it.
func TestAFloodOfLocalCallsDoesNotStarveForwardedOnes(t *testing.T) {
	t.Parallel()
	q := newFairQueue(maxQueuedCommands)
	for _, namespace := range []string{"flood", "b", "c", "d", "e", "f"} {
		for q.push(proposalInNamespace(namespace, 1)) {
		}
	}
	message := func(commands int) *Proposal {
		p := proposalInNamespace("flood", commands)
		p.Forwarder = "n2"
		return p
	}
	for range ForwardsWhenNear {
		if !q.push(message(idem.MaxListItems)) {
			t.Fatal("a follower's message is refused because local calls flood the queue")
		}
	}
	if q.push(message(idem.MaxListItems)) {
		t.Error("a follower's share of the queue has no limit")
	}
	for range 2 {
		if q.takeBatch(nil, MaxEntryCommands, MaxEntryBytes)[0].Forwarder != "" {
			return
		}
	}
	t.Error("a follower's message waits behind the flood of local calls")
}
