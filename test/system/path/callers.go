package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// backlog is how far a route may fall behind before it gets no more orders. So a slow
// machine gets less load.
const backlog = 3 * time.Second

// callers place orders at a steady rate, in bursts, and retry them.
type callers struct {
	seed      uint64
	burst     []route
	entrances map[string]string
	http      *http.Client
	no500s    bool
	queue     *queue      // nil without consumers
	resting   atomic.Bool // no new orders are placed

	mu       sync.Mutex // guards all below, and the responses of orders
	log      *json.Encoder
	orders   []*order
	numbered int
	open     map[route]int // callers that wait for a response
	inFlight map[*http.Request]context.CancelFunc
	served   map[route]time.Time // when the latest try began that ran and was recorded
	holding  bool                // the cluster is down, and all guards run
	lastRun  time.Time
	outage   time.Duration // the longest time between two responses that ran and were recorded
}

func newCallers(seed uint64, burst []route, entrances map[string]string, log io.Writer) *callers {
	return &callers{
		seed: seed, burst: burst, entrances: entrances, log: json.NewEncoder(log), lastRun: time.Now(),
		http:     &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
		inFlight: map[*http.Request]context.CancelFunc{}, served: map[route]time.Time{}, open: map[route]int{},
	}
}

// run places orders until placing ends, and returns when all have their responses.
func (c *callers) run(ctx, placing context.Context, rate int) {
	var all sync.WaitGroup
	every, most := time.Second*time.Duration(len(c.burst))/time.Duration(rate), map[route]int{}
	for _, via := range c.burst {
		most[via] += max(1, int(backlog/every))
	}
	behind := func(via route) (full bool) {
		c.locked(func() { full = c.open[via] >= most[via] })
		return full
	}

	for sleep(placing, every) {
		for _, via := range c.burst {
			if c.resting.Load() || behind(via) {
				c.locked(func() { c.numbered++ }) // later orders stay the same
				continue
			}

			o := c.next(via)
			if o.Twin {
				all.Go(func() { c.pay(ctx, o, "", patience) })
			}
			all.Go(func() {
				c.pay(ctx, o, o.Trouble, cmp.Or(o.HangUp, patience))
				if o.Again > 0 && sleep(placing, o.Again) && !behind(via) {
					c.pay(ctx, o, "", patience)
				}
			})
		}
	}
	all.Wait()
}

func (c *callers) next(via route) *order {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := newOrder(c.seed, c.numbered, via)
	if c.no500s {
		o.Trouble = ""
	}
	c.numbered++
	c.orders = append(c.orders, o)
	return o
}

// pay retries until it has a final response, or its time is over.
func (c *callers) pay(ctx context.Context, o *order, trouble string, within time.Duration) answer {
	c.locked(func() { c.open[o.Route]++ })
	defer c.locked(func() { c.open[o.Route]-- })
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if o.Route.Guard == consumers {
		return c.queue.send(ctx, o, trouble)
	}
	for first := time.Now(); ; trouble = "" {
		began := time.Now()
		a := c.try(ctx, o, trouble)
		c.note(o, a, began)
		// The pause grows, or retries alone would keep a starved machine from recovering.
		if a.Final || !sleep(ctx, min(200*time.Millisecond+time.Since(first)/2, 2*lease)) {
			return a
		}
	}
}

func (c *callers) try(ctx context.Context, o *order, trouble string) answer {
	ctx, cancel := context.WithTimeout(ctx, patience/6)
	defer cancel()
	body, _ := json.Marshal(o.payment)
	req, _ := http.NewRequestWithContext(ctx, o.Method, c.entrances[o.Route.Guard]+"/"+o.Route.Path, bytes.NewReader(body))
	req.GetBody = nil // or net/http would retry, unlogged
	req.Header = http.Header{
		"Content-Type": {"application/json"}, "Idempotency-Key": {o.Key}, "X-Customer": {o.Customer},
		"X-Trouble": {trouble}, "X-Correlation-Id": {fmt.Sprint("order-", o.Order)},
	}
	c.locked(func() { c.inFlight[req] = cancel })
	defer c.locked(func() { delete(c.inFlight, req) })
	res, err := c.http.Do(req)
	if err == nil {
		defer res.Body.Close()
		body, err = io.ReadAll(res.Body)
	}
	if err != nil {
		return answer{Problem: err.Error()}
	}
	return o.read(res.StatusCode, res.Header, body)
}

func (c *callers) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

const clock = "15:04:05.000"

func (c *callers) note(o *order, a answer, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	_ = c.log.Encode(struct {
		Order    int `json:"order"`
		From, To string
		answer
	}{o.Order, began.Format(clock), now.Format(clock), a})
	if a.Final {
		o.Answers = append(o.Answers, a)
	}
	if c.holding && a.paid() && !a.Recorded {
		o.Held = true
	}
	if a.Recorded && !a.Replayed {
		c.outage, c.lastRun = max(c.outage, now.Sub(c.lastRun)), now
		if began.After(c.served[o.Route]) {
			c.served[o.Route] = began
		}
	}
}

// takeOutage returns the longest outage since its last call.
func (c *callers) takeOutage() (d time.Duration) {
	c.locked(func() { d, c.outage = c.outage, 0 })
	return d
}

func (c *callers) flying() (n int) {
	c.locked(func() { n = len(c.inFlight) })
	return n
}

// hangUp breaks off all calls, and returns their number.
func (c *callers) hangUp() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cancel := range c.inFlight {
		cancel()
	}
	return len(c.inFlight)
}

// awaitProgress waits until every route has run and recorded a call that began after now.
func (c *callers) awaitProgress(ctx context.Context, needed ...*program) error {
	now := time.Now()
	return await(ctx, "progress", func(context.Context) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, via := range c.burst {
			if c.served[via].Before(now) {
				return fmt.Errorf("no new order is paid on %s/%s", via.Guard, via.Path)
			}
		}
		return nil
	}, needed...)
}

// awaitRedrives shows that each guard finishes an order that got a 500 after its effect.
func (c *callers) awaitRedrives(ctx context.Context) error {
	var all errgroup.Group
	for guard := range c.entrances {
		if !slices.Contains(c.burst, route{guard, redriven}) {
			continue
		}
		all.Go(func() error {
			return await(ctx, "a redrive by "+guard, func(ctx context.Context) error {
				if a := c.pay(ctx, c.next(route{guard, redriven}), "after", patience); !a.paid() {
					return fmt.Errorf("the answer is %d %s", a.Status, a.Problem)
				}
				return nil
			})
		})
	}
	return all.Wait()
}

// askAgain repeats each order without a recorded response, and about 1,000 others of all
// ages. It must not run beside run.
func (c *callers) askAgain(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(16)
	step := len(c.orders)/len(c.burst)/50 + 1
	for i, o := range c.orders {
		if i/len(c.burst)%step == 0 || !slices.ContainsFunc(o.Answers, func(a answer) bool { return a.Recorded }) {
			all.Go(func() error {
				if a := c.pay(ctx, o, "", patience); !a.Final {
					return fmt.Errorf("order %d still gets %d %s, long after the last fault", o.Order, a.Status, a.Problem)
				}
				return nil
			})
		}
	}
	return all.Wait()
}
