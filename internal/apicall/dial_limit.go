package apicall

import (
	"context"
	"net"
	"net/http"
	"sync"
)

// maxConcurrentDials limits the connections to one node that are being opened, with their handshakes.
// The limit begins at one, and each success raises it: a node that is behind with its handshakes
// does not get another from each retry.
const maxConcurrentDials = 4

// requestDoneContextKey is the context key of a channel that is closed when a request has ended. net/http
// goes on dialling for a request that has got another connection meanwhile.
type requestDoneContextKey struct{}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// LimitDials makes t open only a few connections to a node at a time.
func LimitDials(t *http.Transport) {
	d := &dialLimiter{byAddress: map[string]*dialQueue{}}
	t.DialContext, t.DialTLSContext = d.wrapDialWithLimit(t.DialContext), d.wrapDialWithLimit(t.DialTLSContext)
}

type dialLimiter struct {
	mu        sync.Mutex // guards byAddress, and all fields of its queues except slots
	byAddress map[string]*dialQueue
}

type dialQueue struct {
	slots       chan struct{}
	withheld    int // slots that are held back until dials succeed
	users       int
	nextFailure *sharedDialFailure
}

// sharedDialFailure passes the error of one dial to all dials that wait in its queue. Otherwise they
// would each wait for a timeout of their own at a host that does not respond, one after the other.
type sharedDialFailure struct {
	happened chan struct{}
	err      error
}

func (d *dialLimiter) wrapDialWithLimit(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		q, failure := d.joinQueue(address)
		defer d.leaveQueue(address, q)
		ended, _ := ctx.Value(requestDoneContextKey{}).(<-chan struct{})
		select {
		case q.slots <- struct{}{}:
			defer func() { <-q.slots }()
		case <-failure.happened:
			return nil, failure.err
		case <-ended:
			return nil, &net.OpError{Op: "dial", Net: network, Err: context.Canceled}
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: network, Err: context.Cause(ctx)}
		}
		conn, err := dial(ctx, network, address)
		if err == nil {
			d.allowOneMoreDial(q)
		} else if ctx.Err() == nil {
			d.failWaitingDials(q, err)
		}
		return conn, err
	}
}

func (d *dialLimiter) joinQueue(address string) (*dialQueue, *sharedDialFailure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q := d.byAddress[address]
	if q == nil {
		q = &dialQueue{
			slots:       make(chan struct{}, maxConcurrentDials),
			nextFailure: &sharedDialFailure{happened: make(chan struct{})},
		}
		for ; q.withheld < maxConcurrentDials-1; q.withheld++ {
			q.slots <- struct{}{}
		}
		d.byAddress[address] = q
	}
	q.users++
	return q, q.nextFailure
}

func (d *dialLimiter) leaveQueue(address string, q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.users--; q.users == 0 {
		delete(d.byAddress, address)
	}
}

func (d *dialLimiter) allowOneMoreDial(q *dialQueue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.withheld > 0 {
		q.withheld--
		<-q.slots
	}
}

func (d *dialLimiter) failWaitingDials(q *dialQueue, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	q.nextFailure.err = err
	close(q.nextFailure.happened)
	q.nextFailure = &sharedDialFailure{happened: make(chan struct{})}
}
