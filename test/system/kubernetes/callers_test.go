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

// maxRetries is how often a caller repeats a failed order, with the same key, a second later.
const maxRetries = 3

// shopClient is the service behind its gateways, as callers see it.
type shopClient struct {
	*effectLedger
	url    string
	client *http.Client

	mu     sync.Mutex
	placed int      // numbers the orders
	orders []string // those that callers repeat
}

func connectToShop(o operatorShell, l *effectLedger, namespace string) *shopClient {
	o.Helper()
	address := o.run("kubectl -n " + namespace + " get service shop -o jsonpath={.spec.clusterIP}")
	s := &shopClient{
		effectLedger: l,
		url:          "http://" + address + "/orders",
		client:       &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{MaxIdleConnsPerHost: 8}},
	}
	first := s.newOrderKey()
	o.waitUntil("kube-proxy has the shop's address", func() bool { return s.send(first) == nil })
	return s
}

func (s *shopClient) newOrderKey() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = append(s.orders, fmt.Sprintf("order-%06d", s.placed))
	s.placed++
	return s.orders[len(s.orders)-1]
}

// forgetOrders lets callers repeat only later orders. After a restore, earlier ones may have no
// response, or wait for an operator.
func (s *shopClient) forgetOrders() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.orders = nil
}

func (s *shopClient) sentOrders() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.orders
}

func (s *shopClient) send(order string) error {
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

// sendWithRetries sends an order as a caller does, and returns the errors of all its tries.
func (s *shopClient) sendWithRetries(order string) (errs []error) {
	for range 1 + maxRetries {
		err := s.send(order)
		if err == nil {
			break
		}
		errs = append(errs, fmt.Errorf("%s at %s: %w", order, time.Now().Format(time.TimeOnly), err))
		time.Sleep(time.Second)
	}
	return errs
}

// trafficStats is what the callers saw.
type trafficStats struct {
	mu      sync.Mutex
	served  atomic.Int64
	retried []error // the first error of each call that a retry fixed
	failed  []error // the last error of each call that none did
}

// runUnderTraffic lets callers place new orders, and repeat old ones, while f runs.
func (s *shopClient) runUnderTraffic(o operatorShell, f func()) *trafficStats {
	o.Helper()
	seen := &trafficStats{}
	ctx, stop := context.WithCancel(context.Background())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for caller := range uint64(3) {
		callers.Go(func() {
			for random := rand.New(rand.NewPCG(caller, 0)); ctx.Err() == nil; time.Sleep(400 * time.Millisecond) {
				own := s.newOrderKey()
				seen.add(s.sendWithRetries(own))
				old := s.sentOrders()
				seen.add(s.sendWithRetries(old[random.IntN(len(old))]))
			}
		})
	}
	awaitServed := func() {
		enough := seen.served.Load() + 6
		o.waitUntil("orders are served", func() bool { return seen.served.Load() >= enough })
	}
	awaitServed()
	f()
	awaitServed()
	return seen
}

func (t *trafficStats) add(errs []error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(errs) > maxRetries {
		t.failed = append(t.failed, errs[maxRetries])
		return
	}
	t.served.Add(1)
	// A repeat of an order that another caller is placing just now is told to wait.
	if len(errs) > 0 && !strings.Contains(errs[0].Error(), "in_flight") {
		t.retried = append(t.retried, errs[0])
	}
}

// assertNoDowntime runs f under traffic. A majority must run all the time, no caller may be left
// with an error, and each order must have one effect.
func (s *shopClient) assertNoDowntime(o operatorShell, f func()) {
	o.Helper()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	var minority atomic.Value
	go func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			running, pods := 0, o.nodePods()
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

	from := len(s.sentOrders())
	seen := s.runUnderTraffic(o, f)

	if pods := minority.Load(); pods != nil {
		o.Errorf("the cluster lost its majority, with fewer than two nodes running: %+v", pods)
	}
	for _, err := range seen.failed {
		o.Errorf("an order still fails after %d retries: %v", maxRetries, err)
	}
	o.Logf("RESULT: %d new orders, %d calls served, %d of them after a retry %v",
		len(s.sentOrders())-from, seen.served.Load(), len(seen.retried), seen.retried[:min(2, len(seen.retried))])
	s.assertEachRanOnce(o)
}

func (s *shopClient) assertEachRanOnce(o operatorShell) {
	o.Helper()
	for _, order := range s.sentOrders() {
		if n := s.effectCount(order); n != 1 {
			o.Errorf("%s has %d effects in the ledger, want 1", order, n)
		}
	}
}

// assertRepeatsRunNothingTwice sends every order again. Those that never ran run now. A key that was in
// flight when the majority was lost may wait for an operator.
func (s *shopClient) assertRepeatsRunNothingTwice(o operatorShell) {
	o.Helper()
	orders := make(chan string)
	var callers sync.WaitGroup
	var waiting atomic.Int64
	for range 8 {
		callers.Go(func() {
			for order := range orders {
				errs := s.sendWithRetries(order)
				switch failed := len(errs) > maxRetries; {
				case s.effectCount(order) > 1 || s.effectCount(order) == 0 && !failed:
					o.Errorf("%s has %d effects in the ledger after it was repeated, want 1", order, s.effectCount(order))
				case failed && s.effectCount(order) == 1 && strings.Contains(errs[maxRetries].Error(), "idempotency_duplicate"):
					// onced import has recorded its verdict, and no response.
				case failed && unsettledErrorPattern.MatchString(errs[maxRetries].Error()):
					waiting.Add(1)
				case failed:
					o.Errorf("a repeated order failed, want it served or waiting for an operator: %v", errs[maxRetries])
				}
			}
		})
	}
	for _, order := range s.sentOrders() {
		orders <- order
	}
	close(orders)
	callers.Wait()
	o.Logf("RESULT: %d orders repeated, %d of them wait for an operator", len(s.sentOrders()), waiting.Load())
}

var unsettledErrorPattern = regexp.MustCompile("idempotency_(in_flight|uncertain)")
