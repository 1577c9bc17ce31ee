package e2e

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

// gatewayFleet is two gateways in front of an exchange, on three nodes.
type gatewayFleet struct {
	*diskCluster
	t        *testing.T
	ledger   string
	upstream string
	base     int
	gateways [2]*nodetest.Process
	http     *http.Client
	args     []string
}

func startGatewayFleet(t *testing.T, args ...string) *gatewayFleet {
	f := &gatewayFleet{diskCluster: startSecureCluster(t), t: t, ledger: filepath.Join(t.TempDir(), "ledger"), base: nodetest.FreePortBlock(t), args: args}
	f.upstream = "http://" + nodetest.Address(f.base+20)
	startFakeExchange(t, f.ledger, nodetest.Address(f.base+20))
	transport := &http.Transport{MaxIdleConnsPerHost: 256}
	f.http = &http.Client{Transport: transport}
	t.Cleanup(transport.CloseIdleConnections)
	f.setPolicy("orders", `{"preset":"gateway","ttl":"1h","onDuplicate":"replay"}`)
	for i := range f.gateways {
		f.startGateway(i)
	}
	return f
}

func (f *gatewayFleet) startGateway(i int) {
	token := filepath.Join(f.folder, "gateway.token")
	mustWriteFile(f.t, token, []byte(f.token))
	f.gateways[i] = nodetest.Start(f.t, append([]string{
		"gateway", "--listen", nodetest.Address(f.base + 10*i), "--admin-listen", nodetest.Address(f.base + 10*i + 1), "--upstream", f.upstream,
		"--endpoints", strings.Join([]string{f.url(i), f.url((i + 1) % 3), f.url((i + 2) % 3)}, ","), "--ca-file", f.caFile(), "--token-file", token,
		"--namespace", "orders", "--log-level", "error",
	}, f.args...)...)
	p := f.gateways[i]
	nodetest.Eventually(f.t, "the gateway is ready", func() bool {
		if !p.Running() {
			f.t.Fatalf("the gateway exited with %d before it was ready: %s", p.WaitForExit(), p.Stderr.Tail())
		}
		res, err := f.http.Get("http://" + nodetest.Address(f.base+10*i+1) + "/readyz")
		if err != nil {
			return false
		}
		res.Body.Close()
		return res.StatusCode == 200
	})
}

// webhookResponse is what came back for a webhook.
type webhookResponse struct {
	status int
	code   string // of a problem
	body   string
	err    error
}

// sendWebhook sends a webhook through gateway i.
func (f *gatewayFleet) sendWebhook(ctx context.Context, i int, body string) webhookResponse {
	ctx, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+nodetest.Address(f.base+10*i)+"/webhook", strings.NewReader(body))
	if err != nil {
		return webhookResponse{err: err}
	}
	req.GetBody = nil // net/http must not send it again by itself
	req.Header.Set("Content-Type", "application/json")
	res, err := f.http.Do(req)
	if err != nil {
		return webhookResponse{err: err}
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	s := webhookResponse{status: res.StatusCode, body: string(b), err: err}
	if res.Header.Get("Content-Type") == "application/problem+json" {
		if _, rest, ok := strings.Cut(s.body, `"code":"`); ok {
			s.code, _, _ = strings.Cut(rest, `"`)
		}
	}
	return s
}

func webhookBody(key, plan string) string {
	return fmt.Sprintf(`{"idempotencyKey":%q,"exchange":"binance","symbol":"BTCUSDT","action":"buy","quantity":1,"plan":%q}`, key, plan)
}

// faultForWebhook is what goes wrong with webhook n.
func faultForWebhook(n int) string {
	switch {
	case n%100 == 7:
		return "cut"
	case n%200 == 13:
		return "half"
	case n%500 == 17:
		return "slow"
	case n%500 == 19:
		return "lost"
	case n%20 == 3:
		return "soft"
	case n%50 == 11:
		return "chunked"
	}
	return "ok"
}

// webhookSuccessLog collects the 2xx responses to all deliveries of one webhook.
type webhookSuccessLog struct {
	mu      sync.Mutex // guards all below
	success map[string]bool
	soft    int
}

func (l *webhookSuccessLog) record(a webhookResponse) {
	if a.err != nil || a.status/100 != 2 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(a.body, `"success":false`) {
		l.soft++
		return
	}
	l.success[a.body] = true
}

// Many webhooks (ten thousand in the long run), each sent several times over two gateways, while
// connections are cut, responses are lost, gateways and the leader are killed.
func TestGatewayRunsNoWebhookTwiceUnderFaults(t *testing.T) {
	if nodetest.ShortOrLong(true, false) { // ten thousand want the cores alone
		t.Parallel()
	}
	n := nodetest.ShortOrLong(60, 10_000)
	f := startGatewayFleet(t, "--preset", "trading-webhook", "--on-duplicate", "replay", "--upstream-timeout", "2s")

	began := time.Now()
	stories := make([]webhookSuccessLog, n)
	var next, sends, answered atomic.Int64
	var codes sync.Map // status and code -> count
	rng := func(i int) *rand.Rand { return rand.New(rand.NewPCG(4, uint64(i))) }
	key := func(i int) string { return fmt.Sprintf("webhook-%06d", i) }
	deliver := func(ctx context.Context, i, through int) webhookResponse {
		sends.Add(1)
		a := f.sendWebhook(ctx, through, webhookBody(key(i), faultForWebhook(i)))
		stories[i].record(a)
		if a.err == nil {
			answered.Add(1)
			c, _ := codes.LoadOrStore(fmt.Sprintf("%d %s", a.status, a.code), new(atomic.Int64))
			c.(*atomic.Int64).Add(1)
		}
		return a
	}

	var wg sync.WaitGroup
	for range 48 {
		wg.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				stories[i].success = map[string]bool{}
				r := rng(i)
				times := 3 + r.IntN(4)
				together := r.IntN(2) == 0
				var each sync.WaitGroup
				for range times {
					through, impatient := r.IntN(2), r.IntN(25) == 0
					patience := time.Duration(1+r.IntN(20)) * time.Millisecond
					one := func() {
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						if impatient { // hangs up, and sends again later
							defer time.AfterFunc(patience, cancel).Stop()
						}
						deliver(ctx, i, through)
					}
					if together {
						each.Go(one)
					} else {
						one()
					}
				}
				each.Wait()
			}
		})
	}

	// A fault follows each fifth of the webhooks.
	reach := func(part float64) {
		eventuallyLong(t, "the webhooks go on", func() bool { return float64(next.Load()) >= part*float64(n) })
	}
	for fault, part := range []float64{0.2, 0.4, 0.6, 0.8} {
		reach(part)
		switch fault {
		case 0, 2:
			g := fault / 2
			f.gateways[g].Kill()
			f.startGateway(g)
		case 1:
			leader := f.findLeader()
			f.proc[leader].Kill()
			f.start(leader)
			f.awaitReady(leader)
		case 3: // a graceful stop under load
			f.gateways[0].Signal(syscall.SIGTERM)
			if code := f.gateways[0].WaitForExit(); code != 0 {
				t.Errorf("gateway after SIGTERM under load: exit code = %d, want 0", code)
			}
			f.startGateway(0)
		}
	}
	wg.Wait()
	took := time.Since(began)

	// Each webhook is sent until it is filled, or known to be in doubt.
	doubt := make([]bool, n)
	var open atomic.Int64
	var rest sync.WaitGroup
	next.Store(0)
	for range 48 {
		rest.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				for try := 0; len(stories[i].success) == 0 && !doubt[i]; try++ {
					a := deliver(t.Context(), i, try%2)
					if doubt[i] = a.code == "idempotency_uncertain" && a.status == 409; doubt[i] {
						open.Add(1)
					}
					if a.code == "idempotency_in_flight" {
						sleepFor(200 * time.Millisecond) // its lease is up to 12 s
					}
					if try > 400 {
						t.Errorf("%s: still %+v after %d tries, want it filled or uncertain", key(i), a, try)
						return
					}
				}
			}
		})
	}
	rest.Wait()

	filled := countFillsByKey(t, f.ledger)
	uncertain, filledInDoubt, soft := 0, 0, 0
	for i := range n {
		k, plan, s := key(i), faultForWebhook(i), &stories[i]
		count := filled[k]
		if count > 1 {
			t.Errorf("%s (%s): filled %d times, want at most once", k, plan, count)
		}
		if len(s.success) > 1 {
			t.Errorf("%s (%s): %d different successful responses, want the first one replayed", k, plan, len(s.success))
		}
		if len(s.success) > 0 && count != 1 {
			t.Errorf("%s (%s): reported as a success and filled %d times, want once", k, plan, count)
		}
		if plan == "soft" && len(s.success) > 0 {
			soft++
		}
		switch plan {
		case "cut", "half", "slow", "lost":
			if !doubt[i] {
				t.Errorf("%s (%s): the key is not uncertain, although the exchange's response was lost", k, plan)
			}
		}
		if doubt[i] {
			uncertain++
			if count == 1 {
				filledInDoubt++
			}
		}
	}

	// An uncertain key is shown as uncertain, and stays so until an operator resolves it from the ledger.
	looked := 0
	for i := range n {
		if !doubt[i] || looked >= 100 {
			continue
		}
		looked++
		k := key(i) + ":live"
		rec := f.readRecordWithConsistency(i%3, "orders", k, "strong")
		if rec == nil || rec.Status != "uncertain" || rec.Token == "" {
			t.Fatalf("record of %s = %+v, want uncertain with a fencing token", k, rec)
		}
		if a := f.sendWebhook(t.Context(), i%2, webhookBody(key(i), faultForWebhook(i))); a.status != 409 || a.code != "idempotency_uncertain" {
			t.Errorf("retry of the uncertain key %s: got %+v, want 409 idempotency_uncertain", k, a)
		}
		verdict := map[string]any{"key": k, "token": rec.Token, "verdict": "committed", "reason": "found in the ledger", "actor": "ann"}
		if filled[key(i)] == 0 {
			verdict["verdict"], verdict["sure"] = "not_applied", true // the exchange is at rest
		}
		f.requireResponseStatus(200, f.callOperation(i%3, "orders", "resolve", verdict))
	}
	for k, count := range countFillsByKey(t, f.ledger) {
		if count != filled[k] {
			t.Errorf("%s was filled again while the uncertain keys were retried and resolved", k)
		}
	}

	var tally []string
	codes.Range(func(k, v any) bool {
		tally = append(tally, fmt.Sprintf("%v: %d", k, v.(*atomic.Int64).Load()))
		return true
	})
	t.Logf("%d webhooks, %d sends, %d answers in %s (and %s to settle); %d filled, %d in doubt (%d of them filled), %d soft failures filled in the end",
		n, sends.Load(), answered.Load(), took.Round(time.Millisecond), (time.Since(began) - took).Round(time.Millisecond),
		len(filled), uncertain, filledInDoubt, soft)
	t.Logf("answers: %s", strings.Join(tally, ", "))
}

// findLeader returns the index of the leader.
func (f *gatewayFleet) findLeader() (leader int) {
	f.t.Helper()
	nodetest.Eventually(f.t, "there is a leader", func() bool {
		for i := range 3 {
			if id := f.get(i, "/readyz").header.Get("Onced-Leader"); strings.HasPrefix(id, "n") {
				leader = int(id[1] - '1')
				return true
			}
		}
		return false
	})
	return leader
}

// eventuallyLong is nodetest.Eventually for conditions that take minutes on a busy machine.
func eventuallyLong(t testing.TB, what string, f func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Minute); !f(); {
		if time.Now().After(deadline) {
			t.Fatalf("not within 10 min: %s", what)
		}
		sleepBeforeRetry()
	}
}

// The hoox flow, step by step: the gateway's process, the exchange's process and
// three nodes. What its preset adds and refuses is in gateway/rule_trading_preset_test.go.
func TestTradingWebhookPresetFillsEachOrderOnce(t *testing.T) {
	t.Parallel()
	f := startGatewayFleet(t, "--preset", "trading-webhook")
	filled := func(key string) int { return countFillsByKey(t, f.ledger)[key] }
	wantResponse := func(a webhookResponse, status int, code string) webhookResponse {
		t.Helper()
		if a.err != nil || a.status != status || a.code != code {
			t.Fatalf("webhook through the gateway: got %+v, want %d %s", a, status, code)
		}
		return a
	}
	ctx := t.Context()

	// Reserved, committed; a webhook retry does not double-dispatch, on either
	// gateway.
	wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0001", "ok")), 200, "")
	wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0001", "ok")), 409, "idempotency_duplicate")
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0001", "ok")), 409, "idempotency_duplicate")

	// Concurrent duplicates: one dispatch, 409 for the others.
	var wg sync.WaitGroup
	answers := make(chan webhookResponse, 20)
	for i := range 20 {
		wg.Go(func() { answers <- f.sendWebhook(ctx, i%2, webhookBody("alert-0002", "ok")) })
	}
	wg.Wait()
	close(answers)
	won := 0
	for a := range answers {
		if a.status == 200 {
			won++
		} else if a.status != 409 {
			t.Errorf("concurrent duplicate of a webhook: got %+v, want 200 or 409", a)
		}
	}
	if won != 1 || filled("alert-0002") != 1 {
		t.Errorf("20 concurrent duplicates: %d got 200, with %d fills, want one of each", won, filled("alert-0002"))
	}

	// The order filled, the connection dropped: no double fill, and it shows.
	wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0003", "cut")), 502, "idempotency_uncertain")
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0003", "cut")), 409, "idempotency_uncertain")

	// success:false in a 2xx releases; a retry reserves again.
	for range 2 {
		wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0004", "soft")), 200, "")
	}
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0004", "soft")), 200, "")
	wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0004", "soft")), 409, "idempotency_duplicate")

	// Cold start: everything stops and starts, and the check goes on.
	f.stopAll()
	wantResponse(f.sendWebhook(ctx, 0, webhookBody("alert-0005", "ok")), 503, "idempotency_unavailable") // fail closed
	f.startAll()
	f.awaitReady(0, 1, 2)
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0001", "ok")), 409, "idempotency_duplicate")
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0003", "cut")), 409, "idempotency_uncertain")
	wantResponse(f.sendWebhook(ctx, 1, webhookBody("alert-0005", "ok")), 200, "")
	for _, key := range []string{"alert-0001", "alert-0002", "alert-0003", "alert-0004", "alert-0005"} {
		if n := filled(key); n != 1 {
			t.Errorf("order %s was filled %d times, want once", key, n)
		}
	}
}
