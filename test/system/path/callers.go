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

// maxBacklog is how far a route may fall behind before it gets no more orders. So a slow
// machine gets less load.
const maxBacklog = 3 * time.Second

// callers place orders at a steady rate, in bursts, and retry them.
type callers struct {
	seed      uint64
	burst     []route
	guardURLs map[string]string
	http      *http.Client
	no500s    bool
	queue     *kafkaQueue // nil without consumers
	paused    atomic.Bool // no new orders are placed

	mu            sync.Mutex // guards all below, and the responses of orders
	log           *json.Encoder
	orders        []*order
	nextNumber    int
	waiting       map[route]int // callers that wait for a response
	inFlight      map[*http.Request]context.CancelFunc
	lastServed    map[route]time.Time // when the latest try began that ran and was recorded
	clusterDown   bool                // the cluster is down, and all guards run
	lastRun       time.Time
	longestOutage time.Duration // the longest time between two responses that ran and were recorded
}

func newCallers(seed uint64, burst []route, guardURLs map[string]string, log io.Writer) *callers {
	return &callers{
		seed: seed, burst: burst, guardURLs: guardURLs, log: json.NewEncoder(log), lastRun: time.Now(),
		http:     &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
		inFlight: map[*http.Request]context.CancelFunc{}, lastServed: map[route]time.Time{}, waiting: map[route]int{},
	}
}

// run places orders until placing ends, and returns when all have their responses.
func (c *callers) run(ctx, placing context.Context, rate int) {
	var all sync.WaitGroup
	every, most := time.Second*time.Duration(len(c.burst))/time.Duration(rate), map[route]int{}
	for _, via := range c.burst {
		most[via] += max(1, int(maxBacklog/every))
	}
	behind := func(via route) (full bool) {
		c.withLock(func() { full = c.waiting[via] >= most[via] })
		return full
	}

	for sleep(placing, every) {
		for _, via := range c.burst {
			if c.paused.Load() || behind(via) {
				c.withLock(func() { c.nextNumber++ }) // later orders stay the same
				continue
			}

			o := c.nextOrder(via)
			if o.Twin {
				all.Go(func() { c.pay(ctx, o, "", waitTimeout) })
			}
			all.Go(func() {
				c.pay(ctx, o, o.Trouble, cmp.Or(o.HangUp, waitTimeout))
				if o.Again > 0 && sleep(placing, o.Again) && !behind(via) {
					c.pay(ctx, o, "", waitTimeout)
				}
			})
		}
	}
	all.Wait()
}

func (c *callers) nextOrder(via route) *order {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := newOrder(c.seed, c.nextNumber, via)
	if c.no500s {
		o.Trouble = ""
	}
	c.nextNumber++
	c.orders = append(c.orders, o)
	return o
}

// pay retries until it has a final response, or its time is over.
func (c *callers) pay(ctx context.Context, o *order, trouble string, within time.Duration) response {
	c.withLock(func() { c.waiting[o.Route]++ })
	defer c.withLock(func() { c.waiting[o.Route]-- })
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if o.Route.Guard == consumerTier {
		return c.queue.send(ctx, o, trouble)
	}
	for first := time.Now(); ; trouble = "" {
		began := time.Now()
		resp := c.sendOnce(ctx, o, trouble)
		c.recordResponse(o, resp, began)
		// The pause grows, or retries alone would keep a starved machine from recovering.
		if resp.Final || !sleep(ctx, min(200*time.Millisecond+time.Since(first)/2, 2*lease)) {
			return resp
		}
	}
}

func (c *callers) sendOnce(ctx context.Context, o *order, trouble string) response {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout/6)
	defer cancel()
	body, _ := json.Marshal(o.payment)
	req, _ := http.NewRequestWithContext(ctx, o.Method, c.guardURLs[o.Route.Guard]+"/"+o.Route.Path, bytes.NewReader(body))
	req.GetBody = nil // or net/http would retry, unlogged
	req.Header = http.Header{
		"Content-Type": {"application/json"}, "Idempotency-Key": {o.Key}, "X-Customer": {o.Customer},
		"X-Trouble": {trouble}, "X-Correlation-Id": {fmt.Sprint("order-", o.Order)},
	}
	c.withLock(func() { c.inFlight[req] = cancel })
	defer c.withLock(func() { delete(c.inFlight, req) })
	res, err := c.http.Do(req)
	if err == nil {
		defer res.Body.Close()
		body, err = io.ReadAll(res.Body)
	}
	if err != nil {
		return response{Problem: err.Error()}
	}
	return o.parseResponse(res.StatusCode, res.Header, body)
}

func (c *callers) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

const timeLayout = "15:04:05.000"

func (c *callers) recordResponse(o *order, resp response, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	_ = c.log.Encode(struct {
		Order    int `json:"order"`
		From, To string
		response
	}{o.Order, began.Format(timeLayout), now.Format(timeLayout), resp})
	if resp.Final {
		o.Answers = append(o.Answers, resp)
	}
	if c.clusterDown && resp.paid() && !resp.Recorded {
		o.Held = true
	}
	if resp.Early || resp.Recorded && !resp.Replayed {
		c.longestOutage, c.lastRun = max(c.longestOutage, now.Sub(c.lastRun)), now
		if began.After(c.lastServed[o.Route]) {
			c.lastServed[o.Route] = began
		}
	}
}

// takeLongestOutage returns the longest outage since its last call.
func (c *callers) takeLongestOutage() (d time.Duration) {
	c.withLock(func() { d, c.longestOutage = c.longestOutage, 0 })
	return d
}

func (c *callers) countInFlight() (n int) {
	c.withLock(func() { n = len(c.inFlight) })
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
	return awaitSuccess(ctx, "progress", func(context.Context) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, via := range c.burst {
			if c.lastServed[via].Before(now) {
				return fmt.Errorf("no new order is paid on %s/%s", via.Guard, via.Path)
			}
		}
		return nil
	}, needed...)
}

// awaitRedrives shows that each guard finishes an order that got a 500 after its effect.
func (c *callers) awaitRedrives(ctx context.Context) error {
	var all errgroup.Group
	for guard := range c.guardURLs {
		if !slices.Contains(c.burst, route{guard, redrivenPath}) {
			continue
		}
		all.Go(func() error {
			return awaitSuccess(ctx, "a redrive by "+guard, func(ctx context.Context) error {
				if resp := c.pay(ctx, c.nextOrder(route{guard, redrivenPath}), "after", waitTimeout); !resp.paid() {
					return fmt.Errorf("the answer is %d %s", resp.Status, resp.Problem)
				}
				return nil
			})
		})
	}
	return all.Wait()
}

// repeatOrders repeats each order without a recorded response, and about 1,000 others of all
// ages. It must not run beside run.
func (c *callers) repeatOrders(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(16)
	step := len(c.orders)/len(c.burst)/50 + 1
	for i, o := range c.orders {
		if i/len(c.burst)%step == 0 || !slices.ContainsFunc(o.Answers, func(resp response) bool { return resp.Recorded }) {
			all.Go(func() error {
				if resp := c.pay(ctx, o, "", waitTimeout); !resp.Final {
					return fmt.Errorf("order %d still gets %d %s, long after the last fault", o.Order, resp.Status, resp.Problem)
				}
				return nil
			})
		}
	}
	return all.Wait()
}
