package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// commandBytes is how many bytes count as one command.
const commandBytes = 16 << 10

// fairQueue holds the proposals that wait for a batch, in two classes. Each class has its own
// limit, and is divided by namespace, and then by credential.
//
// Outcomes and renewals go first, because their work has run or is running. Anybody with a token
// can send false ones, so the others may fill the first half of every second batch.
//
// A forwarded message goes first, too, whatever it holds. The follower's own queue has chosen
// its calls by the same rules, and the follower sends no more outcomes until it has a response.
// A follower has few messages under way, so they cannot pile up in front of anything.
type fairQueue struct {
	most int // commands in one class

	mu        sync.Mutex
	urgent    share // outcomes, renewals and forwarded messages
	others    share // claims, strong reads and all else
	forwarded int   // the part of urgent.held that followers have sent
	othersDue bool  // the last batch left some of the others out in favour of urgent ones
	mixed     bool  // the last batch was more than reserves of one key
	spare     spareShares

	some chan struct{} // holds a value while something may be waiting
}

func newFairQueue(most int) *fairQueue {
	return &fairQueue{most: most, some: make(chan struct{}, 1)}
}

// weight is what a proposal counts towards the limits. Large commands count as several,
// so that a queue is limited in bytes, too. A strong read counts as one.
func (p *proposal) weight() int { return max(1, len(p.cmds), p.bytes/commandBytes) }

// forwardedLane begins the name of a follower's share. No namespace has such a name.
const forwardedLane = "node/"

// namespace returns the name of the share that a proposal waits in. All commands of a call
// are of one namespace.
func (p *proposal) namespace() string {
	if p.forwarder != "" {
		return forwardedLane + p.forwarder
	}
	if len(p.cmds) == 0 {
		return ""
	}
	return p.cmds[0].Namespace
}

// leadingOutcomes returns how many commands at the beginning of a list are outcomes or renewals.
// These have a fencing token, so their claim is decided already. An abandon is none of them: it
// must not overtake the reserve that it takes back.
func leadingOutcomes(cmds []*fsm.Command) int {
	for i, c := range cmds {
		switch c.Op {
		case fsmpb.Op_OP_COMMIT, fsmpb.Op_OP_FAIL, fsmpb.Op_OP_RELEASE, fsmpb.Op_OP_DOUBT, fsmpb.Op_OP_EXTEND:
		default:
			return i
		}
	}
	return len(cmds)
}

// classOf returns the class that p waits in.
func (q *fairQueue) classOf(p *proposal) *share {
	if p.forwarder != "" || len(p.cmds) > 0 && leadingOutcomes(p.cmds) == len(p.cmds) {
		return &q.urgent
	}
	return &q.others
}

// push adds p, or returns false if the queue is full for it.
func (q *fairQueue) push(p *proposal) bool {
	class, name, w := q.classOf(p), p.namespace(), p.weight()
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.forwarder != "" && !q.admitsMessage(name, w) || p.forwarder == "" && !q.admitsCall(class, p) {
		return false
	}
	namespace := class.open(name, &q.spare)
	credential := namespace.open(p.basis.Credential, &q.spare)
	ready, ok := credential.line.push(p, q.most/sameKeyShare)
	if !ok {
		return false
	}
	credential.count(w, ready)
	if p.forwarder != "" {
		q.forwarded += w
	}
	q.signal()
	return true
}

// admitsCall reports whether a call of this node may join its class. When the class is full,
// a namespace may still fill its even share of most, while the class holds less than twice most.
// Beyond that, a call can only replace others of its own namespace.
func (q *fairQueue) admitsCall(class *share, p *proposal) bool {
	w := p.weight()
	held := class.held + w
	if class == &q.urgent {
		held -= q.forwarded
	}
	if held <= q.most {
		return true
	}
	namespace, namespaces := class.find(p.namespace()), len(class.parts)
	if namespace == nil {
		namespaces++
	}
	if namespace.holds()+w <= q.most/namespaces && held <= 2*q.most {
		return true
	}
	return namespace.holds() > 0 && displace(namespace, p)
}

// displace refuses the newest calls of the credential that holds most of a namespace's share,
// so that p fits. It does so only if that credential then still has about as much as that of p.
func displace(namespace *share, p *proposal) bool {
	w := p.weight()
	largest := slices.MaxFunc(namespace.parts, func(a, b *share) int { return a.held - b.held })
	keeps := largest.held - w
	if keeps < namespace.find(p.basis.Credential).holds()+w {
		return false
	}
	for largest.held > keeps {
		newest, ready := largest.line.dropNewest()
		largest.count(-newest.weight(), -ready)
		if newest.take() {
			newest.end(outcome{fate: rejected, err: errOverloaded})
		}
	}
	return true
}

// admitsMessage reports whether a follower may add a message of weight w. It may always fill half
// of most, which is more than it has under way. Messages that it has given up do not count.
func (q *fairQueue) admitsMessage(name string, w int) bool {
	follower := q.urgent.find(name)
	for follower.holds()+w > q.most/2 {
		if follower.holds() == 0 {
			return false
		}
		messages := follower.next()
		if messages.line.first().state.Load() != proposalGivenUp {
			return false
		}
		q.drop(messages)
	}
	return true
}

// drop removes the first proposal of a credential.
func (q *fairQueue) drop(credential *share) {
	p := credential.line.drop()
	credential.count(-p.weight(), -1)
	if p.forwarder != "" {
		q.forwarded -= p.weight()
	}
}

func (q *fairQueue) signal() {
	select {
	case q.some <- struct{}{}:
	default:
	}
}

// growingBatch is a batch while it is taken.
type growingBatch struct {
	proposals       []*proposal
	commands, bytes int
}

// take moves waiting proposals into batch and marks them as taken. It drops those that were
// given up or are too late.
func (q *fairQueue) take(batch []*proposal, most, mostBytes int) []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.advance()
	b := growingBatch{proposals: batch}
	if q.othersDue {
		q.fill(&b, &q.others, most/2, mostBytes/2)
	}
	before := len(b.proposals)
	q.fill(&b, &q.urgent, most, mostBytes)
	overtaken := len(b.proposals) > before
	q.fill(&b, &q.others, most, mostBytes)
	q.othersDue = !q.othersDue && overtaken && q.others.ready > 0

	if batch = b.proposals; len(batch) > 0 {
		key := batch[0].reserves()
		q.mixed = key == "" || slices.ContainsFunc(batch, func(p *proposal) bool { return p.reserves() != key })
	}
	q.urgent.tidy(&q.spare)
	q.others.tidy(&q.spare)
	if q.urgent.held+q.others.held > 0 {
		q.signal()
	}
	return batch
}

// advance lets reserves move up that wait behind others of their key.
func (q *fairQueue) advance() {
	for _, namespace := range q.others.parts {
		mixed := q.mixed || q.urgent.held > 0 || len(q.others.parts) > 1 || len(namespace.parts) > 1
		for _, credential := range namespace.parts {
			moved, gone := credential.line.advance(mixed)
			credential.count(-gone, moved)
		}
	}
}

// fill adds proposals of a class to b. It stops at one that does not fit, because a proposal is
// never split. That one is then the next of its class.
func (q *fairQueue) fill(b *growingBatch, class *share, most, mostBytes int) {
	for class.ready > 0 {
		namespace := class.next()
		credential := namespace.next()
		p := credential.line.first()
		if len(b.proposals) > 0 && (b.commands+len(p.cmds) > most || b.bytes+p.bytes > mostBytes) {
			return
		}
		q.drop(credential)
		if !p.take() {
			continue
		}
		b.proposals = append(b.proposals, p)
		b.commands += len(p.cmds)
		b.bytes += p.bytes
		class.charge(p.weight())
		namespace.charge(p.weight())
	}
}

// wait waits for proposals and takes a batch. The batch is empty if ctx ends first.
func (q *fairQueue) wait(ctx context.Context, batch []*proposal, most, mostBytes int) []*proposal {
	for {
		if batch = q.take(batch, most, mostBytes); len(batch) > 0 {
			return batch
		}
		select {
		case <-q.some:
		case <-ctx.Done():
			return nil
		}
	}
}

// waiting returns the number of commands that wait.
func (q *fairQueue) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent.held + q.others.held
}

// claimsExceed reports whether more than so many commands wait in the class of claims.
func (q *fairQueue) claimsExceed(commands int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.others.held > commands
}
