package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/onced/onced/fsm/fsmpb"
)

const (
	// maxSameKey limits the reserves of one key in a batch with other commands, and
	// maxSameAlone those in a batch of their own.
	maxSameKey   = 2
	maxSameAlone = 32
	// The reserves of one key may fill at most 1/sameKeyShare of the queue.
	sameKeyShare = 4
	// commandBytes is how many bytes count as one command.
	commandBytes = 16 << 10
)

// fairQueue holds the proposals that wait for a batch. It serves the namespaces in
// turn. When it is full, it refuses those that hold more than their share, so that
// a flood in one namespace does not keep the others out.
//
// A forwarded message has the calls of many namespaces, which the follower's own queue
// has chosen in turn. So each follower has a lane, with room of its own.
//
// It also limits the reserves of one key in a batch. If all of them were answered
// at once, all their callers would ask again at once, and everybody else's next
// call would wait behind hundreds of theirs.
type fairQueue struct {
	most int // commands, over all namespaces

	mu    sync.Mutex
	lanes map[string]*queueLane // the namespaces that have something waiting
	turn  []*queueLane          // the same, next first
	spare *queueLane            // an empty one, for reuse
	held  int                   // commands; a strong read counts as one
	mixed bool                  // the last batch was more than reserves of one key

	some chan struct{} // holds a value while something may be waiting
}

// queueLane holds the waiting proposals of one namespace.
type queueLane struct {
	namespace string
	line      fifo             // ready to be taken, oldest first
	inLine    map[string]int   // reserves in line, by key
	behind    map[string]*fifo // more reserves of a key that has its limit in line
	held      int
}

// fifo is a list of proposals that reuses its memory.
type fifo struct {
	items []*proposal
	head  int
}

func (f *fifo) len() int         { return len(f.items) - f.head }
func (f *fifo) push(p *proposal) { f.items = append(f.items, p) }
func (f *fifo) first() *proposal { return f.items[f.head] }
func (f *fifo) drop() *proposal {
	p := f.items[f.head]
	f.items[f.head] = nil
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return p
}

func newFairQueue(most int) *fairQueue {
	return &fairQueue{most: most, lanes: map[string]*queueLane{}, some: make(chan struct{}, 1)}
}

// weight is what a proposal counts towards the limits. Large commands count as several,
// so that a queue is limited in bytes, too.
func (p *proposal) weight() int { return max(1, len(p.cmds), p.bytes/commandBytes) }

// forwardedLane begins the name of a follower's lane. No namespace has such a name.
const forwardedLane = "node/"

// namespace returns the name of the lane that a proposal waits in. All commands of a call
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

// reserves returns the key or fingerprint if p is a single reserve, and ""
// otherwise.
func (p *proposal) reserves() string {
	if len(p.cmds) != 1 || p.cmds[0].Op != fsmpb.Op_OP_RESERVE {
		return ""
	}
	if p.cmds[0].Key == "" {
		return p.cmds[0].Fingerprint
	}
	return p.cmds[0].Key
}

// push adds p, or returns false if there is no room.
func (q *fairQueue) push(p *proposal) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	name, w := p.namespace(), p.weight()
	l := q.lanes[name]
	if !q.hasRoom(l, p) {
		return false
	}
	if l == nil {
		l = q.open(name)
	}
	if !l.push(p, q.most/sameKeyShare) {
		return false
	}
	l.held += w
	q.held += w
	q.signal()
	return true
}

// hasRoom reports whether p may join its lane l, which is nil if it is empty. When the
// queue is full, a namespace may still fill its even share of most, while the queue holds
// less than twice most. A follower may always fill half of most, which is more than the
// messages that it has under way.
func (q *fairQueue) hasRoom(l *queueLane, p *proposal) bool {
	w := p.weight()
	have, lanes := 0, len(q.lanes)+1
	if l != nil {
		have, lanes = l.held, len(q.lanes)
	}
	switch {
	case p.forwarder != "":
		return have+w <= q.most/2
	case q.held+w <= q.most:
		return true
	}
	return have+w <= q.most/lanes && q.held+w <= 2*q.most
}

// open starts the lane of a namespace.
func (q *fairQueue) open(name string) *queueLane {
	l := q.spare
	if q.spare = nil; l == nil {
		l = &queueLane{inLine: map[string]int{}}
	}
	l.namespace = name
	q.lanes[name] = l
	q.turn = append(q.turn, l)
	return l
}

// push adds p to the line, or behind the others of its key. There may be no more
// than most of those.
func (l *queueLane) push(p *proposal, most int) bool {
	key := p.reserves()
	if key == "" {
		l.line.push(p)
		return true
	}
	b := l.behind[key]
	if b == nil && l.inLine[key] < maxSameKey {
		l.inLine[key]++
		l.line.push(p)
		return true
	}
	if b == nil {
		if l.behind == nil {
			l.behind = map[string]*fifo{}
		}
		b = &fifo{}
		l.behind[key] = b
	}
	if b.len() >= most {
		return false
	}
	b.push(p)
	return true
}

// advance moves reserves that wait behind others of their key to the end of the
// line, as many as one batch takes. It drops those that were given up, and returns
// their number.
func (l *queueLane) advance(mixed bool) (gone int) {
	for key, b := range l.behind {
		most := maxSameKey
		if !mixed && l.line.len() == l.inLine[key] {
			most = maxSameAlone
		}
		for b.len() > 0 && l.inLine[key] < most {
			p := b.drop()
			if p.state.Load() == proposalGivenUp {
				gone++
				continue
			}
			l.inLine[key]++
			l.line.push(p)
		}
		if b.len() == 0 {
			delete(l.behind, key)
		}
	}
	l.held -= gone
	return gone
}

// drop removes the first proposal of the line.
func (l *queueLane) drop() *proposal {
	p := l.line.drop()
	if key := p.reserves(); key != "" {
		if l.inLine[key]--; l.inLine[key] == 0 {
			delete(l.inLine, key)
		}
	}
	l.held -= p.weight()
	return p
}

func (q *fairQueue) signal() {
	select {
	case q.some <- struct{}{}:
	default:
	}
}

// take moves waiting proposals into batch and marks them as taken. It serves the
// namespaces in turn, the oldest proposal of each first. It stops at a proposal
// that does not fit into the batch, because a proposal is never split. It drops
// those that were given up or are too late.
func (q *fairQueue) take(batch []*proposal, most, mostBytes int) []*proposal {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.turn {
		q.held -= l.advance(q.mixed || len(q.turn) > 1 || len(l.behind) > 1)
	}
	commands, bytes := 0, 0
	for more := true; more; {
		more = false
		for i, l := range q.turn {
			if l.line.len() == 0 {
				continue
			}
			p := l.line.first()
			if len(batch) > 0 && (commands+len(p.cmds) > most || bytes+p.bytes > mostBytes) {
				if i > 0 {
					q.turn = slices.Concat(q.turn[i:], q.turn[:i])
				}
				more = false
				break
			}
			more = true
			l.drop()
			q.held -= p.weight()
			if p.take() {
				batch = append(batch, p)
				commands += len(p.cmds)
				bytes += p.bytes
			}
		}
	}
	if len(batch) > 0 {
		key := batch[0].reserves()
		q.mixed = key == "" || slices.ContainsFunc(batch, func(p *proposal) bool { return p.reserves() != key })
	}
	q.turn = slices.DeleteFunc(q.turn, func(l *queueLane) bool {
		if l.held > 0 {
			return false
		}
		delete(q.lanes, l.namespace)
		q.spare = l
		return true
	})
	if len(q.turn) > 0 {
		q.signal()
	}
	return batch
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
	return q.held
}
