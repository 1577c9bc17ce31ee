//go:build long

package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/internal/lab/nodetest"
)

// Callers pay 10,000 orders through a gateway. The service fails now and then, and the
// service, the gateway and the leader are each killed three times. Effects are counted in
// the service's ledger.
func TestRedrivePaysNoOrderTwiceUnderKills(t *testing.T) {
	t.Run("on", func(t *testing.T) { checkNoDoublePaymentUnderKills(t, true) })
	t.Run("off", func(t *testing.T) { checkNoDoublePaymentUnderKills(t, false) })
}

func checkNoDoublePaymentUnderKills(t *testing.T, redrive bool) {
	const orders, callers, kills = 10_000, 64, 9
	c := startPlaintextCluster(t)
	c.setPolicy("payments", `{"lease":"2s","maxLease":"2s"}`) // what a killed gateway's keys wait for
	base, ledger := nodetest.FreePortBlock(t), filepath.Join(t.TempDir(), "book")
	startService := func() *nodetest.Process {
		p := nodetest.StartProgram(t,
			filepath.Join(nodetest.Build(t, "receiver", "./test/e2e/testdata/receiver/main.go"), "main"),
			nodetest.Address(base+10), ledger)
		p.WaitForLine("listening")
		return p
	}
	startGateway := func() *nodetest.Process {
		args := []string{
			"gateway", "--listen", nodetest.Address(base), "--admin-listen", nodetest.Address(base + 1), "--namespace", "payments",
			"--upstream", "http://" + nodetest.Address(base+10), "--endpoints", strings.Join(c.plan.URLs(), ","),
		}
		if redrive {
			args = append(args, "--redrive-for", "1h", "--effect-header", "X-Effect-Id")
		}
		p := nodetest.Start(t, args...)
		p.WaitForLine("gateway on")
		return p
	}
	service, gateway := startService(), startGateway()

	p := &retryingPayer{url: "http://" + nodetest.Address(base) + "/pay", http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}}}
	defer p.http.CloseIdleConnections()
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	name := func(i int) string { return fmt.Sprintf("order-%05d", i) }
	next, receipts := make(chan int), make([]int, orders)
	for range callers {
		all.Go(func() {
			for i := range next {
				receipts[i] = p.pay(ctx, name(i))
			}
		})
	}
	noMore := sync.OnceFunc(func() { close(next) })
	defer noMore()
	for i := range orders {
		next <- i
		switch every := orders / (kills + 1); {
		case i == 0 || i%every != 0:
		case i/every%3 == 0:
			c.awaitReady(0, 1, 2)
			leader := c.awaitLeader()
			c.proc[leader].Kill()
			c.start(leader)
		case i/every%3 == 1:
			service.Kill()
			service = startService()
		default:
			gateway.Kill()
			gateway = startGateway()
		}
	}
	noMore()
	all.Wait()
	if ctx.Err() != nil {
		t.Fatal("the callers are still retrying after 10 minutes")
	}

	c.awaitReady(0, 1, 2)
	c.awaitSameState(0, 1, 2)
	lines, effects := ledgerLineNumbersByOrder(t, ledger), 0
	status, redrives := readStatusesAndRedriveCount(t, c)
	left, leftPaid := 0, 0
	for i, receipt := range receipts {
		paid, status := lines[name(i)], status[name(i)]
		effects += len(paid)
		switch {
		case len(paid) == 1 && status == "committed" && (receipt == paid[0] || receipt == 0 && !redrive):
		case redrive || len(paid) > 1 || receipt != 0 || status == "committed" || status == "" || status == "released" && len(paid) > 0:
			t.Fatalf("%s is %q, was paid in the lines %v, and its caller has the receipt %d; "+
				"want one committed payment with its receipt or, only without redrive, an unsettled key paid at most once",
				name(i), status, paid, receipt)
		case status != "released":
			left, leftPaid = left+1, leftPaid+len(paid)
		}
	}
	if redrives+left < orders/100 || !redrive && redrives > 0 {
		t.Errorf("the faults caused %d redrives and %d open keys, want at least %d together, and no redrive when it is off",
			redrives, left, orders/100)
	}
	t.Logf("%d orders, %d effects, none twice; %d redrives; %d keys left for a person, %d of them paid; %d answers were unrecorded",
		orders, effects, redrives, left, leftPaid, p.unrecorded.Load())
}

type retryingPayer struct {
	url        string
	http       *http.Client
	unrecorded atomic.Int64
}

// pay retries until it has a recorded receipt. It returns 0 if it is told that the key needs
// a person.
func (p *retryingPayer) pay(ctx context.Context, order string) (receipt int) {
	for ; ctx.Err() == nil; sleepFor(250 * time.Millisecond) {
		req, _ := http.NewRequestWithContext(ctx, http.MethodPost, p.url, strings.NewReader(order))
		req.Header.Set("Idempotency-Key", order)
		res, err := p.http.Do(req)
		if err != nil {
			continue
		}
		text, err := io.ReadAll(res.Body)
		res.Body.Close()
		switch {
		case err != nil:
		case res.Header.Get("Onced-Outcome") == "unrecorded":
			p.unrecorded.Add(1)
		case res.StatusCode == http.StatusCreated:
			receipt, _ = strconv.Atoi(string(text))
			return receipt
		case res.StatusCode == http.StatusConflict && strings.Contains(string(text), "idempotency_uncertain") && res.Header.Get("Retry-After") == "":
			return 0
		}
	}
	return 0
}

// ledgerLineNumbersByOrder returns the numbers of the lines in which each order was paid.
func ledgerLineNumbersByOrder(t *testing.T, ledger string) map[string][]int {
	text, err := os.ReadFile(ledger)
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string][]int{}
	for i, line := range strings.Split(string(text), "\n") {
		order, _, _ := strings.Cut(line, " ")
		lines[order] = append(lines[order], i+1)
	}
	return lines
}

func readStatusesAndRedriveCount(t *testing.T, c *diskCluster) (status map[string]string, redrives int) {
	on, err := client.New(client.WithEndpoints(c.plan.URLs()...), client.WithNamespace("payments"))
	if err != nil {
		t.Fatal(err)
	}
	defer on.Close()
	status = map[string]string{}
	for req := (client.ListRequest{Limit: 1000}); ; {
		page, err := on.List(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range page.Records {
			status[r.Key] = r.Status
			redrives += int(r.Redrives)
		}
		if req.Cursor = page.NextCursor; req.Cursor == "" {
			return status, redrives
		}
	}
}
