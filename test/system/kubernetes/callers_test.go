//go:build linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// retries is how often a caller repeats a failed order, with the same key, a second later.
const retries = 3

// shop is the service behind its gateways, as callers see it.
type shop struct {
	*ledger
	url    string
	client *http.Client

	mu     sync.Mutex
	placed int      // numbers the orders
	orders []string // those that callers repeat
}

func openShop(o operator, l *ledger, namespace string) *shop {
	o.Helper()
	address := o.run("kubectl -n " + namespace + " get service shop -o jsonpath={.spec.clusterIP}")
	s := &shop{
		ledger: l,
		url:    "http://" + address + "/orders",
		client: &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 8}},
	}
	first := s.newOrder()
	o.until("kube-proxy has the shop's address", func() bool { return s.send(first) == nil })
	return s
}

func (s *shop) newOrder() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = append(s.orders, fmt.Sprintf("order-%06d", s.placed))
	s.placed++
	return s.orders[len(s.orders)-1]
}

// forgetOrders lets callers repeat only later orders. After a restore, earlier ones may have no
// response, or wait for an operator.
func (s *shop) forgetOrders() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = nil
}

func (s *shop) sent() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.orders
}

func (s *shop) send(order string) error {
	req, _ := http.NewRequest(http.MethodPost, s.url, strings.NewReader(order))
	req.Header.Set("Idempotency-Key", order)
	req.GetBody = nil // or net/http would retry by itself, unseen
	res, err := s.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode >= 300 {
		return fmt.Errorf("%s: %s", res.Status, body)
	}
	return err
}

// place sends an order as a caller does, and returns the errors of all its tries.
func (s *shop) place(order string) (errs []error) {
	for range 1 + retries {
		err := s.send(order)
		if err == nil {
			break
		}
		errs = append(errs, fmt.Errorf("%s at %s: %w", order, time.Now().Format(time.TimeOnly), err))
		time.Sleep(time.Second)
	}
	return errs
}

// traffic is what the callers saw.
type traffic struct {
	mu      sync.Mutex
	served  atomic.Int64
	retried []error // the first error of each call that a retry fixed
	failed  []error // the last error of each call that none did
}

// during lets callers place new orders, and repeat old ones, while f runs.
func (s *shop) during(o operator, f func()) *traffic {
	o.Helper()
	seen := &traffic{}
	ctx, stop := context.WithCancel(context.Background())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for caller := range uint64(3) {
		callers.Go(func() {
			for random := rand.New(rand.NewPCG(caller, 0)); ctx.Err() == nil; time.Sleep(400 * time.Millisecond) {
				own := s.newOrder()
				seen.add(s.place(own))
				old := s.sent()
				seen.add(s.place(old[random.IntN(len(old))]))
			}
		})
	}
	flows := func() {
		enough := seen.served.Load() + 6
		o.until("orders are served", func() bool { return seen.served.Load() >= enough })
	}
	flows()
	f()
	flows()
	return seen
}

func (t *traffic) add(errs []error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(errs) > retries {
		t.failed = append(t.failed, errs[retries])
		return
	}
	t.served.Add(1)
	// A repeat of an order that another caller is placing just now is told to wait.
	if len(errs) > 0 && !strings.Contains(errs[0].Error(), "in_flight") {
		t.retried = append(t.retried, errs[0])
	}
}

// unnoticed runs f under traffic. A majority must run all the time, no caller may be left
// with an error, and each order must have one effect.
func (s *shop) unnoticed(o operator, f func()) {
	o.Helper()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var minority atomic.Value
	go func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			running, pods := 0, o.nodes()
			for _, p := range pods {
				if p.Running {
					running++
				}
			}
			if running < 2 {
				minority.Store(pods)
			}
		}
	}()

	from := len(s.sent())
	seen := s.during(o, f)

	if pods := minority.Load(); pods != nil {
		o.Errorf("the cluster lost its majority, with fewer than two nodes running: %+v", pods)
	}
	for _, err := range seen.failed {
		o.Errorf("an order still fails after %d retries: %v", retries, err)
	}
	o.Logf("RESULT: %d new orders, %d calls served, %d of them after a retry %v",
		len(s.sent())-from, seen.served.Load(), len(seen.retried), seen.retried[:min(2, len(seen.retried))])
	s.eachRanOnce(o)
}

func (s *shop) eachRanOnce(o operator) {
	o.Helper()
	for _, order := range s.sent() {
		if n := s.count(order); n != 1 {
			o.Errorf("%s has %d effects in the ledger, want 1", order, n)
		}
	}
}

// repeatAll sends every order again. Those that never ran run now. A key that was in
// flight when the majority was lost may wait for an operator.
func (s *shop) repeatAll(o operator) {
	o.Helper()
	orders := make(chan string)
	var callers sync.WaitGroup
	var waiting atomic.Int64
	for range 8 {
		callers.Go(func() {
			for order := range orders {
				errs := s.place(order)
				switch failed := len(errs) > retries; {
				case s.count(order) > 1 || s.count(order) == 0 && !failed:
					o.Errorf("%s has %d effects in the ledger after it was repeated, want 1", order, s.count(order))
				case failed && s.count(order) == 1 && strings.Contains(errs[retries].Error(), "idempotency_duplicate"):
					// onced import has recorded its verdict, and no response.
				case failed && unsettled.MatchString(errs[retries].Error()):
					waiting.Add(1)
				case failed:
					o.Errorf("a repeated order failed, want it served or waiting for an operator: %v", errs[retries])
				}
			}
		})
	}
	for _, order := range s.sent() {
		orders <- order
	}
	close(orders)
	callers.Wait()
	o.Logf("RESULT: %d orders repeated, %d of them wait for an operator", len(s.sent()), waiting.Load())
}

var unsettled = regexp.MustCompile("idempotency_(in_flight|uncertain)")
