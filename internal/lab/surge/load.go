// Package surge is an open-loop load for the benchmark and the fault runs. Orders arrive
// at a given rate from many separate clients, however slowly the cluster responds. Some are sent
// twice, some callers retry, and long jobs renew their leases.
//
// A Load has the schedule and the ledger of effects. The clients are in programs of their own
// (see Program), so that they can be of any language or release, or in another network namespace.
package surge

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// The timing of orders, and how often they are repeated.
const (
	meanWork        = 10 * time.Millisecond
	duplicateOneIn  = 20 // one in so many orders is also sent by another client
	duplicateWithin = 500 * time.Millisecond
	duplicateWait   = time.Second // every second duplicate waits so long for the outcome
	retryOneIn      = 10          // one in so many callers tries again if it gets no outcome
	maxRetries      = 2
	retryAfter      = time.Second
	jobLease        = 6 * time.Second
)

// Call is one guarded call. Its work writes the ID into the ledger, and returns it.
type Call struct {
	ID    int64
	Key   string
	Work  time.Duration // how long the work takes
	Wait  time.Duration // for the outcome, if another call holds the key
	Lease time.Duration // 0: the default. Otherwise it is a job, whose work lasts until the load is drained
}

// Outcome says how a call has ended.
type Outcome string

// The outcomes.
const (
	Done     Outcome = "done"
	InFlight Outcome = "inflight" // another call holds the key, which is a right response
	Failed   Outcome = "failed"
)

// Reply is what a caller got.
type Reply struct {
	Outcome Outcome
	Began   time.Time // when the client was called
	Text    string    // the response, or the error
}

// Client makes a call, and returns when that has ended. It gets many at once.
type Client func(Call) Reply

// order is a key and what became of its calls. Its Load's mutex guards it.
type order struct {
	key         string
	due         time.Time
	late        time.Duration // from due until the client was called
	replied     time.Time     // when the first call ended
	firstFailed bool          // the first call failed
	done        time.Time     // when any of its calls first had the response
	failed      int           // calls
}

// Load sends orders to its clients. Call its methods from one goroutine, and Close at the end.
type Load struct {
	Ledger Ledger

	prefix   string // of its keys
	pools    [][]Client
	programs []*callerProcess
	cleanups []func()
	calls    sync.WaitGroup
	ids      atomic.Int64
	stopRate func()

	mu          sync.Mutex // guards all below
	rng         *mathrand.Rand
	orders      []*order // without jobs and the calls of WarmUpClients
	errorCounts map[string]int
	completed   int // orders
	replays     int // calls that got the response of an order that was completed
}

// New returns a load without clients. The seed decides its schedule.
func New(seed uint64) *Load {
	return &Load{
		prefix:      rand.Text()[:8] + "-",
		stopRate:    func() {},
		rng:         mathrand.New(mathrand.NewPCG(seed, 0)),
		errorCounts: map[string]int{},
	}
}

// AddClientPool adds clients that make the same request of a key. A duplicate stays among them.
func (l *Load) AddClientPool(pool []Client) { l.pools = append(l.pools, pool) }

// ClientCount returns the number of clients.
func (l *Load) ClientCount() (n int) {
	for _, pool := range l.pools {
		n += len(pool)
	}
	return n
}

// clientAt returns the client with that number, and its pool.
func (l *Load) clientAt(i int) (Client, []Client) {
	for _, pool := range l.pools {
		if i < len(pool) {
			return pool[i], pool
		}
		i -= len(pool)
	}
	panic("surge: no such client")
}

// newKey returns a key of 40 bytes.
func (l *Load) newKey() string { return l.prefix + "order" + rand.Text() }

// callAndRecord makes a call, and notes its response in the ledger.
func (l *Load) callAndRecord(through Client, c Call) Reply {
	c.ID = l.ids.Add(1)
	r := through(c)
	if r.Outcome == Done {
		l.Ledger.recordResponse(c.Key, r.Text)
	}
	return r
}

// WarmUpClients returns when each client has completed a call. Only a few connect at a time.
func (l *Load) WarmUpClients(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(16)
	for i := range l.ClientCount() {
		through, _ := l.clientAt(i)
		all.Go(func() error {
			last := "it was not called"
			for ctx.Err() == nil && l.checkProgramsRunning() == nil {
				r := l.callAndRecord(through, Call{Key: l.newKey()})
				if r.Outcome == Done {
					return nil
				}
				last = r.Text
				_ = Sleep(ctx, 100*time.Millisecond)
			}
			return errors.Join(fmt.Errorf("client %d has completed no call: %s", i, last), l.checkProgramsRunning())
		})
	}
	return all.Wait()
}

// StartJobs starts jobs on the clients that were added first, which must not be gateways. It
// returns when all hold their keys.
func (l *Load) StartJobs(ctx context.Context, jobs int) error {
	for i := range jobs {
		c := Call{Key: l.newKey(), Lease: jobLease}
		ended := make(chan Reply, 1)
		l.calls.Go(func() { ended <- l.callAndRecord(l.pools[0][i%len(l.pools[0])], c) })
		for !l.Ledger.hasRun(c.Key) {
			if len(ended) > 0 {
				return fmt.Errorf("a job did not start: %s", (<-ended).Text)
			}
			if err := Sleep(ctx, 5*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

// SetRate makes orders arrive at random times and clients from now on, so many a second. 0 stops
// them. It returns the time of the change.
func (l *Load) SetRate(rate float64) time.Time {
	l.stopRate()
	began := time.Now()
	if rate <= 0 {
		return began
	}

	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan struct{})
	l.stopRate = func() {
		cancel()
		<-stopped
	}

	go func() {
		defer close(stopped)
		clients := l.ClientCount()
		for due := began; Sleep(ctx, time.Until(due)) == nil; {
			l.mu.Lock()
			client := l.rng.IntN(clients)
			gap := time.Duration(l.rng.ExpFloat64() / rate * float64(time.Second))
			l.mu.Unlock()
			l.calls.Go(l.newOrderStarter(client, due))
			due = due.Add(gap)
		}
	}()
	return began
}

// SendOneOrderPerClient gives each client one order, spread evenly over a time.
func (l *Load) SendOneOrderPerClient(ctx context.Context, within time.Duration) error {
	began, clients := time.Now(), l.ClientCount()
	for i := range clients {
		due := began.Add(within * time.Duration(i) / time.Duration(clients))
		if err := Sleep(ctx, time.Until(due)); err != nil {
			return err
		}
		l.calls.Go(l.newOrderStarter(i, due))
	}
	return nil
}

// MeasureCapacity returns the orders a second that callers complete if each waits for its response.
// If there are more clients than callers, each caller goes from one client to the next.
func (l *Load) MeasureCapacity(ctx context.Context, callers int, warmup, length time.Duration) (float64, error) {
	from := time.Now().Add(warmup)
	to := from.Add(length)
	step := 0
	if l.ClientCount() > callers {
		step = callers
	}

	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for client := i; ctx.Err() == nil && time.Now().Before(to); client += step {
				l.newOrderStarter(client%l.ClientCount(), time.Now())()
			}
		})
	}
	all.Wait()

	f := l.FiguresBetween(from, to)
	if f.Goodput == 0 {
		return 0, errors.Join(fmt.Errorf("%d waiting callers completed no order: %s", callers, l.CommonestError()), ctx.Err())
	}
	return f.Goodput, ctx.Err()
}

// newOrderStarter returns a function that makes the first call of a new order. The other calls follow
// in the background.
func (l *Load) newOrderStarter(client int, due time.Time) (place func()) {
	o := &order{key: l.newKey(), due: due}
	through, pool := l.clientAt(client)

	l.mu.Lock()
	defer l.mu.Unlock()
	l.orders = append(l.orders, o)
	c := Call{Key: o.key, Work: time.Duration(l.rng.Int64N(int64(2 * meanWork)))}
	persistent := l.rng.IntN(retryOneIn) == 0

	if l.rng.IntN(duplicateOneIn) == 0 {
		duplicate := c
		duplicate.Wait = duplicateWait * time.Duration(l.rng.IntN(2))
		other := pool[l.rng.IntN(len(pool))]
		after := time.Duration(l.rng.Int64N(int64(duplicateWithin)))
		l.calls.Go(func() {
			time.Sleep(after)
			l.recordReply(o, l.callAndRecord(other, duplicate), false)
		})
	}

	return func() {
		r := l.callAndRecord(through, c)
		l.recordReply(o, r, true)
		if persistent && r.Outcome != Done {
			l.calls.Go(func() { l.retryOrder(o, through, c) })
		}
	}
}

func (l *Load) retryOrder(o *order, through Client, c Call) {
	for range maxRetries {
		time.Sleep(retryAfter)
		r := l.callAndRecord(through, c)
		l.recordReply(o, r, false)
		if r.Outcome == Done {
			return
		}
	}
}

// recordReply adds the reply to one of an order's calls.
func (l *Load) recordReply(o *order, r Reply, first bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if first {
		o.late = r.Began.Sub(o.due)
		o.replied = now
		o.firstFailed = r.Outcome == Failed
	}
	if r.Outcome == Done && o.done.IsZero() {
		o.done = now
		l.completed++
	} else if r.Outcome == Done {
		l.replays++
	}
	if r.Outcome != Failed {
		return
	}
	o.failed++
	if l.errorCounts[r.Text] > 0 || len(l.errorCounts) < 1000 { // an error may name its key
		l.errorCounts[r.Text]++
	}
}

// Drain stops the orders, ends the jobs, and waits until all calls have returned. The clients
// keep running, so that they can abandon claims and record outcomes.
func (l *Load) Drain(ctx context.Context) error {
	const patience = 2 * time.Minute // longer than all the timeouts of a caller that retries
	l.SetRate(0)
	for _, p := range l.programs {
		p.finishJobs()
	}
	returned := make(chan struct{})
	go func() {
		l.calls.Wait()
		close(returned)
	}()
	select {
	case <-returned:
		return l.checkProgramsRunning()
	case <-time.After(patience):
		return fmt.Errorf("calls still hang %v after the last order", patience)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkProgramsRunning returns an error if a program or a gateway has ended.
func (l *Load) checkProgramsRunning() error {
	for _, p := range l.programs {
		if err := p.checkRunning(); err != nil {
			return err
		}
	}
	return nil
}

// Close stops the orders, and kills the programs and gateways. The figures and the ledger stay.
func (l *Load) Close() {
	l.SetRate(0)
	for _, end := range l.cleanups {
		end()
	}
	l.cleanups = nil
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
