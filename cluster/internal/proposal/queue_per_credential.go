package proposal

import (
	"slices"

	"github.com/onced/onced/fsm/fsmpb"
)

const (
	// maxSameKey limits a credential's reserves of one key in a batch with other commands, and
	// maxSameAlone those in a batch of their own.
	maxSameKey   = 2
	maxSameAlone = 32
	// They may fill at most 1/sameKeyQueueDivisor of the queue.
	sameKeyQueueDivisor = 4
)

// credentialQueue holds the waiting proposals of one credential in one namespace and class.
//
// It limits the reserves of one key in a batch. If all of them got their responses
// at once, all their callers would ask again at once, and everybody else's next
// call would wait behind hundreds of theirs.
type credentialQueue struct {
	ready      fifo             // oldest first
	readyByKey map[string]int   // reserves in ready, by key
	deferred   map[string]*fifo // more reserves of a key that has its limit in ready
}

// fifo is a list of proposals that reuses its memory.
type fifo struct {
	items []*Proposal
	head  int
}

func (f *fifo) len() int         { return len(f.items) - f.head }
func (f *fifo) first() *Proposal { return f.items[f.head] }

func (f *fifo) push(p *Proposal) {
	if len(f.items) == cap(f.items) && f.head > f.len() { // in a flood it is never empty
		f.items, f.head = slices.Delete(f.items, 0, f.head), 0
	}
	f.items = append(f.items, p)
}

func (f *fifo) popFirst() *Proposal {
	p := f.items[f.head]
	f.items[f.head] = nil
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return p
}

func (f *fifo) popLast() *Proposal {
	last := len(f.items) - 1
	p := f.items[last]
	f.items = slices.Delete(f.items, last, last+1)
	return p
}

// keyIfSingleLocalReserve returns the key or fingerprint if p is a single reserve that this node took, and ""
// otherwise.
func (p *Proposal) keyIfSingleLocalReserve() string {
	if p.Forwarder != "" || len(p.Commands) != 1 || p.Commands[0].Op != fsmpb.Op_OP_RESERVE {
		return ""
	}
	if p.Commands[0].Key == "" {
		return p.Commands[0].Fingerprint
	}
	return p.Commands[0].Key
}

// push adds p to the ready proposals, or defers it behind other reserves of its key, of which no more than
// most may be deferred. It returns how many proposals have become ready.
func (q *credentialQueue) push(p *Proposal, most int) (ready int, ok bool) {
	key := p.keyIfSingleLocalReserve()
	if key == "" {
		q.ready.push(p)
		return 1, true
	}

	deferred := q.deferred[key]
	if deferred == nil && q.readyByKey[key] < maxSameKey {
		if q.readyByKey == nil {
			q.readyByKey = map[string]int{}
		}
		q.readyByKey[key]++
		q.ready.push(p)
		return 1, true
	}

	if deferred == nil {
		if q.deferred == nil {
			q.deferred = map[string]*fifo{}
		}
		deferred = &fifo{}
		q.deferred[key] = deferred
	}
	if deferred.len() >= most {
		return 0, false
	}
	deferred.push(p)
	return 0, true
}

// promoteDeferredReserves moves deferred reserves to the end of the ready ones, as many as one batch
// takes, and returns their number. It drops those that were abandoned, and returns their weight.
func (q *credentialQueue) promoteDeferredReserves(mixed bool) (moved, droppedWeight int) {
	if len(q.deferred) == 0 {
		return 0, 0
	}

	mixed = mixed || len(q.deferred) > 1
	for key, deferred := range q.deferred {
		most := maxSameKey
		if !mixed && q.ready.len() == q.readyByKey[key] {
			most = maxSameAlone
		}

		for deferred.len() > 0 && q.readyByKey[key] < most {
			p := deferred.popFirst()
			if p.state.Load() == proposalAbandoned {
				droppedWeight += p.queueWeight()
				continue
			}
			q.readyByKey[key]++
			q.ready.push(p)
			moved++
		}
		if deferred.len() == 0 {
			delete(q.deferred, key)
		}
	}
	return moved, droppedWeight
}

func (q *credentialQueue) first() *Proposal { return q.ready.first() }

// popFirst removes the oldest ready proposal.
func (q *credentialQueue) popFirst() *Proposal {
	return q.decrementReadyReservesOfKey(q.ready.popFirst())
}

// popNewest removes a proposal from the end, a deferred one if there is any. ready is 1 if it was a ready one.
func (q *credentialQueue) popNewest() (p *Proposal, ready int) {
	for key, b := range q.deferred {
		if p = b.popLast(); b.len() == 0 {
			delete(q.deferred, key)
		}
		return p, 0
	}
	return q.decrementReadyReservesOfKey(q.ready.popLast()), 1
}

// decrementReadyReservesOfKey stops counting p among the ready reserves of its key, and returns p.
func (q *credentialQueue) decrementReadyReservesOfKey(p *Proposal) *Proposal {
	key := p.keyIfSingleLocalReserve()
	if key == "" {
		return p
	}
	if left := q.readyByKey[key] - 1; left > 0 {
		q.readyByKey[key] = left
	} else {
		delete(q.readyByKey, key)
	}
	return p
}
