package apicall

import (
	"context"
	"net"
	"net/http"
	"sync"
)

// dialsAtOnce limits the connections to one node that are being opened, with their handshakes.
// The limit begins at one, and each success raises it: a node that is behind with its handshakes
// does not get another from each retry.
const dialsAtOnce = 4

// wantedKey is the context key of a channel that is closed when a request has ended. net/http
// goes on dialling for a request that has got another connection meanwhile.
type wantedKey struct{}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// LimitDials makes t open only a few connections to a node at a time.
func LimitDials(t *http.Transport) {
	d := &dialTurns{byAddress: map[string]*dialQueue{}}
	t.DialContext, t.DialTLSContext = d.limit(t.DialContext), d.limit(t.DialTLSContext)
}

type dialTurns struct {
	mu        sync.Mutex // guards byAddress, and all in its queues but turns
	byAddress map[string]*dialQueue
}

type dialQueue struct {
	turns chan struct{}
	held  int // turns that nobody gets yet
	users int
	next  *dialFailure
}

// dialFailure ends the dials that wait. Otherwise they would each take a timeout of their own at a
// host that does not answer, one after the other.
type dialFailure struct {
	happened chan struct{}
	err      error
}

func (d *dialTurns) limit(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		q, failure := d.enter(address)
		defer d.leave(address, q)
		ended, _ := ctx.Value(wantedKey{}).(<-chan struct{})
		select {
		case q.turns <- struct{}{}:
			defer func() { <-q.turns }()
		case <-failure.happened:
			return nil, failure.err
		case <-ended:
			return nil, &net.OpError{Op: "dial", Net: network, Err: context.Canceled}
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: network, Err: context.Cause(ctx)}
		}
		conn, err := dial(ctx, network, address)
		if err == nil {
			d.widen(q)
		} else if ctx.Err() == nil {
			d.fail(q, err)
		}
		return conn, err
	}
}

func (d *dialTurns) enter(address string) (*dialQueue, *dialFailure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := d.byAddress[address]
	if q == nil {
		q = &dialQueue{turns: make(chan struct{}, dialsAtOnce), next: &dialFailure{happened: make(chan struct{})}}
		for ; q.held < dialsAtOnce-1; q.held++ {
			q.turns <- struct{}{}
		}
		d.byAddress[address] = q
	}
	q.users++
	return q, q.next
}

func (d *dialTurns) leave(address string, q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.users--; q.users == 0 {
		delete(d.byAddress, address)
	}
}

func (d *dialTurns) widen(q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.held > 0 {
		q.held--
		<-q.turns
	}
}

func (d *dialTurns) fail(q *dialQueue, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q.next.err = err
	close(q.next.happened)
	q.next = &dialFailure{happened: make(chan struct{})}
}
