package proposal

import (
	"context"
	"slices"
	"sync"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// commandBytes is how many bytes count as one command.
const commandBytes = 16 << 10

// fairQueue holds the proposals that wait for a batch, and chooses those of the next one, so that no
// namespace, credential or key can crowd out the others. Each Batcher has one. The goroutine of
// each call adds its proposal with push, and the batcher's goroutine calls waitForBatch. The queue has no
// goroutine. mu guards the whole tree, and nothing blocks under it.
//
// The tree has three levels of roundRobinGroup: a class, the namespaces in it, and the credentials in each
// namespace. Each credential has a credentialQueue with its proposals, oldest first. Namespaces and
// credentials are served round-robin, by queueWeight.
//
// There are two classes, each with its own limit:
//   - urgent has outcomes and renewals. They go first, because their work has run or is running.
//     Forwarded messages are urgent too, whatever they hold: the follower's own queue has chosen
//     their calls by the same rules, and its outcomes wait behind them. A follower has at most
//     two full messages' worth under way (Window), so they cannot pile up in front of anything.
//   - others has claims, strong reads and all else. Anybody with an API token can send false
//     outcomes, so this class may fill the first half of every second batch.
//
// push never waits. When a class is full, it refuses the proposal, or evicts the newest ones of a larger
// credential. A proposal is never split. A caller that stops waiting only marks its proposal as abandoned,
// and the queue drops it when it gets there. Both change proposal.state by compare and swap, so a proposal
// is either taken or abandoned, never both.
type fairQueue struct {
	limit int // commands in one class

	mu        sync.Mutex
	urgent    roundRobinGroup // outcomes, renewals and forwarded messages
	others    roundRobinGroup // claims, strong reads and all else
	forwarded int             // the part of urgent.weight that followers have sent
	othersDue bool            // the last batch left some of the others out in favour of urgent ones
	mixed     bool            // the last batch was more than reserves of one key
	spare     roundRobinGroupPool

	nonEmpty chan struct{} // holds a value while something may be waiting
}

func newFairQueue(most int) *fairQueue {
	return &fairQueue{limit: most, nonEmpty: make(chan struct{}, 1)}
}

// queueWeight is what a proposal counts towards the limits. Large commands count as several,
// so that a queue is limited in bytes, too. A strong read counts as one.
func (p *Proposal) queueWeight() int { return max(1, len(p.Commands), p.Bytes/commandBytes) }

// followerGroupPrefix begins the name of a follower's group. No namespace has such a name. A follower's
// messages mix namespaces: counted towards any one, a message would be refused with that namespace's flood.
const followerGroupPrefix = "node/"

// queueGroupName returns the name of the group that a proposal waits in. All commands of a call
// are of one namespace.
func (p *Proposal) queueGroupName() string {
	if p.Forwarder != "" {
		return followerGroupPrefix + p.Forwarder
	}
	if len(p.Commands) == 0 {
		return ""
	}
	return p.Commands[0].Namespace
}

// CountLeadingOutcomesAndRenewals returns how many commands at the beginning of a list are outcomes or renewals.
// These have a fencing token, so their claim is decided already. An abandon is none of them: it
// must not overtake the reserve that it takes back.
func CountLeadingOutcomesAndRenewals(cmds []*fsm.Command) int {
	for i, c := range cmds {
		if !IsOutcomeOrRenewal(c) {
			return i
		}
	}
	return len(cmds)
}

// IsOutcomeOrRenewal reports whether c settles a claim or extends its lease.
func IsOutcomeOrRenewal(c *fsm.Command) bool {
	switch c.Op {
	case fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_DOUBT, fsmpb.Op_OP_EXTEND:
		return true
	}
	return false
}

// priorityClassOf returns the class that p waits in.
func (q *fairQueue) priorityClassOf(p *Proposal) *roundRobinGroup {
	if p.Forwarder != "" || len(p.Commands) > 0 && CountLeadingOutcomesAndRenewals(p.Commands) == len(p.Commands) {
		return &q.urgent
	}
	return &q.others
}

// push adds p, or returns false if the queue is full for it.
func (q *fairQueue) push(p *Proposal) bool {
	class, name, w := q.priorityClassOf(p), p.queueGroupName(), p.queueWeight()
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.Forwarder != "" && !q.admitForwardedProposal(name, w) || p.Forwarder == "" && !q.admitLocalProposal(class, p) {
		return false
	}
	namespace := class.findOrAddChild(name, &q.spare)
	credential := namespace.findOrAddChild(p.Basis.Credential, &q.spare)
	ready, ok := credential.queue.push(p, q.limit/sameKeyQueueDivisor)
	if !ok {
		return false
	}
	credential.addQueuedWeight(w, ready)
	if p.Forwarder != "" {
		q.forwarded += w
	}
	q.wakeConsumer()
	return true
}

// admitLocalProposal reports whether a call of this node may join its class. When the class is full,
// a namespace may still fill its even share of the limit, while the class holds less than twice the limit.
// Beyond that, a call can only replace others of its own namespace.
func (q *fairQueue) admitLocalProposal(class *roundRobinGroup, p *Proposal) bool {
	w := p.queueWeight()
	held := class.weight + w
	if class == &q.urgent {
		held -= q.forwarded
	}
	if held <= q.limit {
		return true
	}
	namespace, namespaces := class.findChild(p.queueGroupName()), len(class.children)
	if namespace == nil {
		namespaces++
	}
	if namespace.queuedWeight()+w <= q.limit/namespaces && held <= 2*q.limit {
		return true
	}
	return namespace.queuedWeight() > 0 && evictProposalsOfBusiestCredential(namespace, p)
}

// evictProposalsOfBusiestCredential refuses the newest calls of the credential that holds most of a namespace's
// weight, so that p fits. It does so only if that credential then still has about as much as that of p.
func evictProposalsOfBusiestCredential(namespace *roundRobinGroup, p *Proposal) bool {
	w := p.queueWeight()
	largest := slices.MaxFunc(namespace.children, func(a, b *roundRobinGroup) int { return a.weight - b.weight })
	keeps := largest.weight - w
	if keeps < namespace.findChild(p.Basis.Credential).queuedWeight()+w {
		return false
	}
	for largest.weight > keeps {
		newest, ready := largest.queue.popNewest()
		largest.addQueuedWeight(-newest.queueWeight(), -ready)
		if newest.takeIfCallerStillWaits() {
			newest.deliverOutcome(Outcome{Fate: Rejected, Err: ErrOverloaded})
		}
	}
	return true
}

// admitForwardedProposal reports whether a follower may add a message of weight w. It may always fill half
// of the limit, which is more than it has under way. Messages that it has abandoned do not count.
func (q *fairQueue) admitForwardedProposal(name string, w int) bool {
	follower := q.urgent.findChild(name)
	for follower.queuedWeight()+w > q.limit/2 {
		if follower.queuedWeight() == 0 {
			return false
		}
		messages := follower.nextChild()
		if messages.queue.first().state.Load() != proposalAbandoned {
			return false
		}
		q.removeFirst(messages)
	}
	return true
}

// removeFirst removes the first proposal of a credential.
func (q *fairQueue) removeFirst(credential *roundRobinGroup) {
	p := credential.queue.popFirst()
	credential.addQueuedWeight(-p.queueWeight(), -1)
	if p.Forwarder != "" {
		q.forwarded -= p.queueWeight()
	}
}

func (q *fairQueue) wakeConsumer() {
	select {
	case q.nonEmpty <- struct{}{}:
	default:
	}
}

// batchBuilder collects the proposals of a batch, and counts their size.
type batchBuilder struct {
	proposals       []*Proposal
	commands, bytes int
}

// takeBatch moves waiting proposals into batch and marks them as taken. It drops those that were abandoned
// or are too late.
func (q *fairQueue) takeBatch(batch []*Proposal, most, mostBytes int) []*Proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promoteDeferredReserves()
	b := batchBuilder{proposals: batch}
	if q.othersDue {
		q.fillBatch(&b, &q.others, most/2, mostBytes/2)
	}
	before := len(b.proposals)
	q.fillBatch(&b, &q.urgent, most, mostBytes)
	overtaken := len(b.proposals) > before
	q.fillBatch(&b, &q.others, most, mostBytes)
	q.othersDue = !q.othersDue && overtaken && q.others.ready > 0

	if batch = b.proposals; len(batch) > 0 {
		key := batch[0].keyIfSingleLocalReserve()
		q.mixed = key == "" || slices.ContainsFunc(batch, func(p *Proposal) bool { return p.keyIfSingleLocalReserve() != key })
	}
	q.urgent.removeEmptyChildren(&q.spare)
	q.others.removeEmptyChildren(&q.spare)
	if q.urgent.weight+q.others.weight > 0 {
		q.wakeConsumer()
	}
	return batch
}

// promoteDeferredReserves makes reserves ready that were deferred behind others of their key.
func (q *fairQueue) promoteDeferredReserves() {
	for _, namespace := range q.others.children {
		mixed := q.mixed || q.urgent.weight > 0 || len(q.others.children) > 1 || len(namespace.children) > 1
		for _, credential := range namespace.children {
			moved, gone := credential.queue.promoteDeferredReserves(mixed)
			credential.addQueuedWeight(-gone, moved)
		}
	}
}

// fillBatch adds proposals of a class to b. It stops at one that does not fit, because a proposal is
// never split. That one is then the next of its class.
func (q *fairQueue) fillBatch(b *batchBuilder, class *roundRobinGroup, most, mostBytes int) {
	for class.ready > 0 {
		namespace := class.nextChild()
		credential := namespace.nextChild()
		p := credential.queue.first()
		if len(b.proposals) > 0 && (b.commands+len(p.Commands) > most || b.bytes+p.Bytes > mostBytes) {
			return
		}
		q.removeFirst(credential)
		if !p.takeIfCallerStillWaits() {
			continue
		}
		b.proposals = append(b.proposals, p)
		b.commands += len(p.Commands)
		b.bytes += p.Bytes
		class.endServedChildsTurn(p.queueWeight())
		namespace.endServedChildsTurn(p.queueWeight())
	}
}

// waitForBatch waits for proposals and takes a batch. The batch is empty if ctx ends first.
func (q *fairQueue) waitForBatch(ctx context.Context, batch []*Proposal, most, mostBytes int) []*Proposal {
	for {
		if batch = q.takeBatch(batch, most, mostBytes); len(batch) > 0 {
			return batch
		}
		select {
		case <-q.nonEmpty:
		case <-ctx.Done():
			return nil
		}
	}
}

// queuedCommands returns the number of commands that wait.
func (q *fairQueue) queuedCommands() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent.weight + q.others.weight
}

// hasMoreQueuedClaimsThan reports whether more than so many commands wait in the class of claims.
func (q *fairQueue) hasMoreQueuedClaimsThan(commands int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.others.weight > commands
}
