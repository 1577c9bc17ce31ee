package cluster

import (
	"slices"

	"github.com/onced/onced/fsm/fsmpb"
)

const (
	// maxSameKey limits a credential's reserves of one key in a batch with other commands, and
	// maxSameAlone those in a batch of their own.
	maxSameKey   = 2
	maxSameAlone = 32
	// They may fill at most 1/sameKeyShare of the queue.
	sameKeyShare = 4
)

// callLine holds the waiting proposals of one credential in one namespace and class.
//
// It limits the reserves of one key in a batch. If all of them got their responses
// at once, all their callers would ask again at once, and everybody else's next
// call would wait behind hundreds of theirs.
type callLine struct {
	ready  fifo             // oldest first
	inLine map[string]int   // reserves in ready, by key
	behind map[string]*fifo // more reserves of a key that has its limit in ready
}

// fifo is a list of proposals that reuses its memory.
type fifo struct {
	items []*proposal
	head  int
}

func (f *fifo) len() int         { return len(f.items) - f.head }
func (f *fifo) first() *proposal { return f.items[f.head] }

func (f *fifo) push(p *proposal) {
	if len(f.items) == cap(f.items) && f.head > f.len() { // in a flood it is never empty
		f.items, f.head = slices.Delete(f.items, 0, f.head), 0
	}
	f.items = append(f.items, p)
}

func (f *fifo) drop() *proposal {
	p := f.items[f.head]
	f.items[f.head] = nil
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return p
}

func (f *fifo) dropLast() *proposal {
	last := len(f.items) - 1
	p := f.items[last]
	f.items = slices.Delete(f.items, last, last+1)
	return p
}

// reserves returns the key or fingerprint if p is a single reserve that this node took, and ""
// otherwise.
func (p *proposal) reserves() string {
	if p.forwarder != "" || len(p.cmds) != 1 || p.cmds[0].Op != fsmpb.Op_OP_RESERVE {
		return ""
	}
	if p.cmds[0].Key == "" {
		return p.cmds[0].Fingerprint
	}
	return p.cmds[0].Key
}

// push adds p to the line, or behind the others of its key. There may be no more
// than most of those. It returns how many proposals have become ready.
func (l *callLine) push(p *proposal, most int) (ready int, ok bool) {
	key := p.reserves()
	if key == "" {
		l.ready.push(p)
		return 1, true
	}
	b := l.behind[key]
	if b == nil && l.inLine[key] < maxSameKey {
		if l.inLine == nil {
			l.inLine = map[string]int{}
		}
		l.inLine[key]++
		l.ready.push(p)
		return 1, true
	}
	if b == nil {
		if l.behind == nil {
			l.behind = map[string]*fifo{}
		}
		b = &fifo{}
		l.behind[key] = b
	}
	if b.len() >= most {
		return 0, false
	}
	b.push(p)
	return 0, true
}

// advance moves reserves that wait behind others of their key to the end of the
// line, as many as one batch takes, and returns their number. It drops those that were
// given up, and returns their weight.
func (l *callLine) advance(mixed bool) (moved, gone int) {
	if len(l.behind) == 0 {
		return 0, 0
	}
	mixed = mixed || len(l.behind) > 1
	for key, b := range l.behind {
		most := maxSameKey
		if !mixed && l.ready.len() == l.inLine[key] {
			most = maxSameAlone
		}
		for b.len() > 0 && l.inLine[key] < most {
			p := b.drop()
			if p.state.Load() == proposalGivenUp {
				gone += p.weight()
				continue
			}
			l.inLine[key]++
			l.ready.push(p)
			moved++
		}
		if b.len() == 0 {
			delete(l.behind, key)
		}
	}
	return moved, gone
}

func (l *callLine) first() *proposal { return l.ready.first() }

// drop removes the first proposal of the line.
func (l *callLine) drop() *proposal { return l.forget(l.ready.drop()) }

// dropNewest removes a proposal from the end of the line, and returns 1 if that was ready.
func (l *callLine) dropNewest() (p *proposal, ready int) {
	for key, b := range l.behind {
		if p = b.dropLast(); b.len() == 0 {
			delete(l.behind, key)
		}
		return p, 0
	}
	return l.forget(l.ready.dropLast()), 1
}

// forget ends the count of p among the reserves of its key.
func (l *callLine) forget(p *proposal) *proposal {
	key := p.reserves()
	if key == "" {
		return p
	}
	if left := l.inLine[key] - 1; left > 0 {
		l.inLine[key] = left
	} else {
		delete(l.inLine, key)
	}
	return p
}
