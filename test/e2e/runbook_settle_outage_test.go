package e2e

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/internal/lab/manual"
	"github.com/onced/onced/internal/lab/nodetest"
)

// shopOrder is a customer's payment. Both customers use the same keys.
type shopOrder struct {
	number        int
	customer, key string
}

// isPaidDespiteFault says whether the first request is booked. All four combinations occur for
// the two orders with one key.
func (o shopOrder) isPaidDespiteFault() bool { return (o.number/2%4)>>(o.number%2)&1 == 1 }

// sqlNull is how COPY spells NULL.
const sqlNull = `\N`

// paymentRowStateAfterFault returns the state in which a request that failed leaves its row, or nothing if it writes none.
func (o shopOrder) paymentRowStateAfterFault() string {
	if o.isPaidDespiteFault() { // failed is written after a timeout, although the bank has paid
		return cmp.Or(map[int]string{3: "refunded", 5: sqlNull, 7: "failed", 9: "shipped"}[o.number/8%16], "completed")
	}
	return map[int]string{3: "declined", 5: "pending", 7: "authorised", 9: sqlNull}[o.number/8%16]
}

// paymentRow is a row of the shop's table.
type paymentRow struct {
	shopOrder
	id, state string
}

func shopOrders(n int) (orders []shopOrder) {
	awkward := []string{"=1+1", "00123", "12345678901234567890", "'quoted", "a;=b", "1e5", "Dec-25", "-7"}
	for i := range n {
		key := fmt.Sprintf("pay-%04d", i/2)
		if i/2 < len(awkward) {
			key = awkward[i/2]
		}
		orders = append(orders, shopOrder{i, []string{"alice", "bob"}[i%2], key})
	}
	return orders
}

// brokenShop is a service that knows nothing of onced. It books each payment that it gets, unless it is broken.
type brokenShop struct {
	mu      sync.Mutex
	fault   string // "": none; "5xx"; "hang"
	arrived int
	ledger  []paymentRow
	bank    map[int][]string // the ids of the payments that the bank has made for each order
}

func (s *brokenShop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	number, _ := strconv.Atoi(strings.Split(r.URL.Path, "/")[2])
	order := shopOrder{number, r.Header.Get("X-User-Id"), r.Header.Get("Idempotency-Key")}
	s.mu.Lock()
	fault, payment := s.fault, fmt.Sprint("p_", len(s.ledger))
	s.arrived++
	state := "completed"
	if fault != "" {
		state = order.paymentRowStateAfterFault()
	}
	if state != "" {
		s.ledger = append(s.ledger, paymentRow{order, payment, state})
	}
	if fault == "" || order.isPaidDespiteFault() {
		s.bank[number] = append(s.bank[number], payment)
	}
	s.mu.Unlock()
	switch fault {
	case "5xx":
		w.WriteHeader(http.StatusInternalServerError)
	case "hang":
		<-r.Context().Done()
	default:
		fmt.Fprintf(w, `{"paymentId":%q}`, payment)
	}
}

func (s *brokenShop) setFault(fault string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault
}

func (s *brokenShop) requestCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.arrived
}

// finishPayments is the shop's worker, which has the bank pay what was under way.
func (s *brokenShop) finishPayments() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, row := range s.ledger {
		if row.state == "pending" || row.state == "authorised" {
			s.ledger[i].state = "completed"
			s.bank[row.number] = append(s.bank[row.number], row.id)
		}
	}
}

func (s *brokenShop) bankPaymentIDs(o shopOrder) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.bank[o.number])
}

// ledgerAsSQL returns the SQL that puts the ledger into PostgreSQL.
func (s *brokenShop) ledgerAsSQL() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var sql strings.Builder
	sql.WriteString("DROP TABLE IF EXISTS payments;\n")
	sql.WriteString("CREATE TABLE payments (customer_id text, idempotency_key text, id text, state text, created_at timestamptz DEFAULT now());\n")
	sql.WriteString("COPY payments (customer_id, idempotency_key, id, state) FROM STDIN;\n")
	for _, row := range s.ledger {
		fmt.Fprintf(&sql, "%s\t%s\t%s\t%s\n", row.customer, row.key, row.id, row.state)
	}
	return sql.String() + "\\.\n"
}

// fillMissingVerdictsFromBank asks the bank about each key without a verdict, and writes what it says into the file.
func fillMissingVerdictsFromBank(t *testing.T, file string, shop *brokenShop, orders []shopOrder) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	const verdict, response, customer, key = 1, 2, 5, 6
	for _, row := range rows {
		if row[verdict] != "" {
			continue
		}
		i := slices.IndexFunc(orders, func(o shopOrder) bool { return o.customer == row[customer] && o.key == row[key] })
		row[verdict] = "not_applied"
		if paid := shop.bankPaymentIDs(orders[i]); len(paid) > 0 {
			row[verdict], row[response] = "committed", fmt.Sprintf(`{"paymentId":%q}`, paid[0])
		}
	}
	var edited bytes.Buffer
	if err := cmp.Or(csv.NewWriter(&edited).WriteAll(rows), os.WriteFile(file, edited.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

const shopNginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events { worker_connections 1024; }
http {
  access_log off;
  client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
  map $http_authorization $customer { "Bearer of-alice" alice; "Bearer of-bob" bob; }
  %s
  upstream gateways { server %s max_fails=0; server %s max_fails=0; }
  server {
    listen %s;
    location / {
      proxy_pass http://gateways;
      proxy_http_version 1.1;
      proxy_set_header X-User-Id $customer;
      %s
    }
  }
}
`

// startShopNginx adds the two blocks of settings to its own.
func startShopNginx(t *testing.T, listen, first, second, inHTTP, inLocation string) {
	program, err := exec.LookPath("nginx")
	if err != nil {
		program = "/usr/sbin/nginx"
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, shopNginxConfig, inHTTP, first, second, listen, inLocation), 0o600); err != nil {
		t.Fatal(err)
	}
	nodetest.StartProgram(t, program, "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	nodetest.Eventually(t, "nginx listens", func() bool {
		conn, err := net.Dial("tcp", listen)
		return err == nil && conn.Close() == nil
	})
}

// payOrders sends each order once, and returns the statuses and bodies.
func payOrders(entrance string, orders []shopOrder, atOnce int) []string {
	answers := make([]string, len(orders))
	var callers errgroup.Group
	callers.SetLimit(atOnce)
	for i, o := range orders {
		callers.Go(func() error {
			r, _ := http.NewRequest("POST", fmt.Sprintf("http://%s/orders/%d/pay", entrance, o.number), strings.NewReader(`{"amount":10}`))
			r.Header.Set("Authorization", "Bearer of-"+o.customer)
			r.Header.Set("Idempotency-Key", o.key)
			res, err := http.DefaultClient.Do(r)
			if err != nil {
				answers[i] = err.Error()
				return nil
			}
			defer res.Body.Close()
			body, _ := io.ReadAll(res.Body)
			answers[i] = fmt.Sprint(res.StatusCode, " ", string(body))
			return nil
		})
	}
	_ = callers.Wait()
	return answers
}

// Killed gateways and 5xx leave 500 keys uncertain, of which half took effect. The operator has
// only nginx's log, a ledger in PostgreSQL, and the commands of docs/keys/outage.md. Some rows are
// under way, or do not say what the bank did, so it takes two rounds.
func TestOutageRunbookResolvesUncertainKeysFromTheLedger(t *testing.T) {
	nodetest.NeedPrograms(t, "nginx", "jq", "psql")
	t.Parallel()
	n := startDevCluster(t)
	endpoints := n.url(0) + "," + n.url(1) + "," + n.url(2)
	n.wantCLISuccess([]string{"ns", "set", "payments", "--caller", "header:X-User-Id"})
	shop := &brokenShop{bank: map[int][]string{}}
	service := httptest.NewServer(shop)
	t.Cleanup(service.Close)
	port := nodetest.FreePorts(t, 5)
	entrance := nodetest.Address(port + 4)
	startGateways := func() (both []*nodetest.Process) {
		for i := range 2 {
			g := nodetest.Start(t, "gateway", "--listen", nodetest.Address(port+i), "--admin-listen", nodetest.Address(port+2+i), "--upstream", service.URL,
				"--endpoints", endpoints, "--namespace", "payments", "--trusted-proxies", "127.0.0.1", "--upstream-timeout", "10s")
			g.WaitForLine("gateway on ")
			both = append(both, g)
		}
		return both
	}
	gateways := startGateways()
	dir, page := t.TempDir(), manual.Read(t, "../../docs/keys/outage.md")
	tables := page.Section("The tables from nginx and PostgreSQL")
	here := strings.NewReplacer("/var/log/nginx", dir).Replace
	startShopNginx(t, entrance, nodetest.Address(port), nodetest.Address(port+1), tables.Blocks()[0].Text, here(tables.Blocks()[1].Text))

	all := shopOrders(504)
	orders, before, after := all[:500], all[500:502], all[502:]
	sent := 0
	logged := func(requests int) { // nginx writes a line after its response
		sent += requests
		nodetest.Eventually(t, "nginx has logged all requests", func() bool {
			text, _ := os.ReadFile(filepath.Join(dir, "onced.log"))
			return strings.Count(string(text), "\n") == sent
		})
	}
	payOrders(entrance, before, 1)
	logged(len(before))
	shop.setFault("5xx")
	for i, answer := range payOrders(entrance, orders[:400], 16) {
		if answer != "500 " {
			t.Fatalf("order %d while the service fails: got %s, want the service's 500", i, answer)
		}
	}
	shop.setFault("hang")
	var held sync.WaitGroup
	held.Go(func() { payOrders(entrance, orders[400:], 100) })
	nodetest.Eventually(t, "the service has all requests", func() bool { return shop.requestCount() == len(before)+len(orders) })
	for _, g := range gateways {
		g.Signal(syscall.SIGKILL)
		g.WaitForExit()
	}
	held.Wait()
	logged(len(orders))
	shop.setFault("")
	startGateways()
	nodetest.Eventually(t, "all keys are uncertain", func() bool {
		return strings.HasPrefix(string(n.get(0, "/v1/uncertain?limit=1").raw), `{"total":500,`)
	})

	run := func(heading, typed string, says []string, command ...string) {
		t.Helper()
		sh := exec.Command(command[0], command[1:]...)
		sh.Dir, sh.Stdin = dir, strings.NewReader(typed)
		sh.Env = []string{"ONCED_ENDPOINTS=" + endpoints, "HOME=" + dir, "PATH=" + filepath.Dir(nodetest.BuildOnced(t)) + ":" + os.Getenv("PATH")}
		out, err := sh.CombinedOutput()
		if err != nil {
			t.Fatalf("the commands of %q failed: %v\n%s", heading, err, out)
		}
		for _, want := range says {
			if !strings.Contains(string(out), want) {
				t.Fatalf("the commands of %q: want %q in the output:\n%s", heading, want, out)
			}
		}
	}
	follow := func(heading, typed string, says ...string) {
		t.Helper()
		run(heading, typed, says, "bash", "-euc", strings.Join(page.Section(heading).ShellBlocks(), ""))
	}
	follow("1. See what is open", "", "500 uncertain: payments 500", "POST /orders/*/pay", "SENT AS", "=1+1")
	follow("2. Wait for the leases, and export", "", "exported 500 of 500")
	payOrders(entrance, slices.Concat(after, before), 1) // two new orders, and two replays
	logged(len(after) + len(before))
	postgres, err := filepath.Abs("../../scripts/install/postgres.sh")
	if err != nil {
		t.Fatal(err)
	}
	const load = `DATABASE_URL=$ONCED_TEST_POSTGRES; psql -Xq -v ON_ERROR_STOP=1 "$DATABASE_URL"; `
	saveTables := func(says ...string) {
		t.Helper()
		run("the tables", shop.ledgerAsSQL(), says, postgres, "bash", "-euc", load+here(strings.Join(tables.ShellBlocks(), ""))+"wc -l log.csv")
	}
	// retry sends all orders again. Each gets its one payment at the bank, or is still uncertain.
	retry := func(wantUncertain int) {
		t.Helper()
		responses := payOrders(entrance, all, 16)
		logged(len(all))
		uncertain := 0
		for i, o := range all {
			switch paid := shop.bankPaymentIDs(o); {
			case len(paid) <= 1 && strings.HasPrefix(responses[i], "409 ") && strings.Contains(responses[i], "idempotency_uncertain"):
				uncertain++
			case len(paid) != 1 || responses[i] != fmt.Sprintf(`200 {"paymentId":%q}`, paid[0]):
				t.Errorf("%+v has the payments %q, and its retry got %s; want one payment and its id, "+
					"or at most one and idempotency_uncertain", o, paid, responses[i])
			}
		}
		if uncertain != wantUncertain {
			t.Errorf("%d orders are uncertain, want %d", uncertain, wantUncertain)
		}
	}
	saveTables("505 log.csv")
	const join = "3. Join the export with the ledger"
	follow(join, "", page.Section(join).Blocks()[1].Text)
	const check = "4. Check, and resolve"
	sample := regexp.MustCompile(`\d+:\n  \{"paymentId":"p_\d+"\}`) // depends on the order of the requests
	follow(check, "203\n", append(sample.Split(page.Section(check).Blocks()[1].Text, 2), `{"paymentId":"p_`, "96 uncertain")...)
	retry(96)

	shop.finishPayments()
	follow("2. Wait for the leases, and export", "", "exported 96 of 96")
	saveTables()
	follow("The states of the ledger", "", "48    committed", "48    none")
	fillMissingVerdictsFromBank(t, filepath.Join(dir, "verdicts.csv"), shop, orders)
	follow(check, "16\n", "nothing is uncertain")
	retry(0)
}
