//go:build linux && long

package hosts

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	gatewayAddress = "10.0.0.8:4780"
	serviceAddress = "10.0.0.254:8080"
)

// load sends new orders and retries through the gateway, to a service that pays whatever reaches it.
type load struct {
	t      *testing.T
	client *http.Client

	mu       sync.Mutex
	ledger   []string          // the order of each payment
	receipts map[string]string // the first response with 200, by order
	imported map[string]bool
}

func startLoad(t *testing.T) *load {
	l := &load{
		t: t, client: &http.Client{Transport: &http.Transport{}, Timeout: 30 * time.Second},
		receipts: map[string]string{}, imported: map[string]bool{},
	}
	listener, err := net.Listen("tcp", serviceAddress)
	if err != nil {
		t.Fatal(err)
	}
	routes := http.NewServeMux()
	routes.HandleFunc("/", l.pay)
	routes.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	routes.HandleFunc("GET /outcome", l.reportOutcome)
	service := &http.Server{Handler: routes}
	go service.Serve(listener)

	var callers sync.WaitGroup
	for caller := range 4 {
		callers.Go(func() { l.orderUntilDone(t.Context(), caller) })
	}
	t.Cleanup(func() {
		callers.Wait()
		service.Close()
		t.Logf("%d payments, %d of them double", len(l.payments()), len(l.paidTwice()))
	})
	return l
}

func (l *load) pay(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ledger = append(l.ledger, r.Header.Get("Idempotency-Key"))
	fmt.Fprintf(w, `{"payment":%d}`, len(l.ledger))
}

// reportOutcome is the probe's endpoint, as the deploy page describes it.
func (l *load) reportOutcome(w http.ResponseWriter, r *http.Request) {
	if i := slices.Index(l.payments(), r.FormValue("key")); i >= 0 {
		fmt.Fprintf(w, `{"verdict":"committed","response":{"status":200,"body":{"payment":%d}}}`, i+1)
		return
	}
	fmt.Fprint(w, `{"verdict":"not_applied"}`)
}

// orderUntilDone follows each new order with a retry of the one before, and of an old one.
func (l *load) orderUntilDone(ctx context.Context, caller int) {
	pace := time.NewTicker(200 * time.Millisecond)
	defer pace.Stop()
	for n := 1; ctx.Err() == nil; n++ {
		for _, number := range []int{n, n - 1, n / 2} {
			l.post("/payments/new", fmt.Sprintf("order-%d-%05d", caller, number))
		}
		<-pace.C
	}
}

// post returns the status 0 if there was no whole response.
func (l *load) post(path, order string) (status int, body string) {
	request, _ := http.NewRequestWithContext(l.t.Context(), http.MethodPost, "http://"+gatewayAddress+path, nil)
	request.Header.Set("Idempotency-Key", order)
	request.Header.Set("X-User-Id", "alice")
	response, err := l.client.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if response.StatusCode == http.StatusOK && l.receipts[order] == "" && strings.HasPrefix(path, "/payments/") {
		l.receipts[order] = string(text)
	}
	return response.StatusCode, string(text)
}

func (l *load) payments() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.ledger)
}

func (l *load) paidTwice() (orders []string) {
	paid := map[string]bool{}
	for _, order := range l.payments() {
		if paid[order] {
			orders = append(orders, order)
		}
		paid[order] = true
	}
	return orders
}

// exportLedger returns ran.csv with the payments from a row on.
func (l *load) exportLedger(from int, withCaller bool) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	rows, rest := []string{"key,verdict"}, ",committed"
	if withCaller {
		rows, rest = []string{"key,caller,verdict"}, ",alice,committed"
	}
	for _, order := range l.ledger[from:] {
		rows = append(rows, order+rest)
		l.imported[order] = true
	}
	return strings.Join(rows, "\n")
}

// wantEachOrderPaidOnce waits for new payments, and retries each order that has a receipt. That must be
// replayed, unless a restore has lost it and the order was imported.
func (l *load) wantEachOrderPaidOnce() {
	l.t.Helper()
	before := len(l.payments())
	nodetest.Eventually(l.t, "20 more orders are paid", func() bool { return len(l.payments()) >= before+20 })

	l.mu.Lock()
	receipts, imported := maps.Clone(l.receipts), maps.Clone(l.imported)
	l.mu.Unlock()
	for order, receipt := range receipts {
		var status int
		var body string
		nodetest.Eventually(l.t, order+" is settled", func() bool {
			status, body = l.post("/payments/new", order)
			return status != 0 && status != http.StatusServiceUnavailable &&
				!strings.Contains(body, "idempotency_in_flight") && !strings.Contains(body, "idempotency_uncertain")
		})
		if body != receipt && !imported[order] {
			l.t.Fatalf("retry of %s: got %d %s, want the receipt %s", order, status, body, receipt)
		}
	}

	if twice := l.paidTwice(); len(twice) > 0 {
		l.t.Fatalf("the service has paid these orders twice: %v", twice)
	}
}
