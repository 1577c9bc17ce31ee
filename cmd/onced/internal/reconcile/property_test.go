package reconcile

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// randomOutage returns complete tables, whether each uncertain key was paid, and the route of
// each row of the ledger. Customers use each other's keys, and retry.
func randomOutage(rng *rand.Rand) (o *outageInputTables, paid []bool, routeOfRow []string) {
	o = &outageInputTables{}
	routes := []string{"POST /payments", "POST /refunds", "POST /orders/%d/pay"}
	customers := []string{"alice", "Bob", "00417", "98765432109876543210", "zoë@example.com"}
	newKey := func() string {
		n := rng.Uint64()
		return []string{
			fmt.Sprintf("%08X-%04X-4000-8000-%012X", n>>32, n>>48, n>>16), fmt.Sprint("order-", n>>30), fmt.Sprintf("%012d", n>>34),
			fmt.Sprint("1", n), fmt.Sprint("Straße ", n>>30),
		}[rng.IntN(5)]
	}

	send := func(customer, key, route string, fails bool) {
		path := strings.Replace(route, "%d", strconv.Itoa(rng.IntN(1000)), 1)
		books := !fails || rng.IntN(2) == 0
		if fails {
			o.addUncertainKey(customer, key, path)
			paid = append(paid, books)
		} else {
			o.logSuccess(customer, key, path)
		}
		if books {
			o.addLedgerRow(customer, key)
			routeOfRow = append(routeOfRow, route)
		}
	}

	for phase, requests := range []int{3 + rng.IntN(6), 20, 3 + rng.IntN(6)} {
		for i := range requests {
			key, first := newKey(), rng.IntN(len(customers))
			for other := range 1 + rng.IntN(2) {
				send(customers[(first+other)%len(customers)], key, routes[i%len(routes)], phase == 1 && rng.IntN(4) > 0)
			}
			if old := o.log[rng.IntN(len(o.log))]; rng.IntN(3) == 0 {
				o.logRequest(old[1], old[2], old[3], map[string]string{"201": "201", "500": "409", "409": "409"}[old[4]])
			}
		}
	}
	return o, paid, routeOfRow
}

func numberReformatter(format byte, precision int) func(string) string {
	return func(text string) string {
		if n, err := strconv.ParseFloat(text, 64); err == nil {
			return strconv.FormatFloat(n, format, precision, 64)
		}
		return text
	}
}

var respellings = []func(string) string{
	strings.ToLower, strings.ToUpper, strconv.Quote,
	strings.NewReplacer("-", "").Replace, strings.NewReplacer("-", " ").Replace, strings.NewReplacer("ß", "?", "ë", "?").Replace,
	func(s string) string { return " " + s + " " },
	func(s string) string { return "'" + s },
	func(s string) string { return s + `"` },
	func(s string) string { return "00" + s },
	func(s string) string { return strings.TrimLeft(s, "0") },
	func(string) string { return "" },
	numberReformatter('E', 5), numberReformatter('E', 2), numberReformatter('f', 0), numberReformatter('f', 2), numberReformatter('g', -1),
}

// damageLogOrLedgerAtRandom does one thing to the tables that happens on their way to an operator.
func damageLogOrLedgerAtRandom(rng *rand.Rand, o *outageInputTables, routeOfRow map[string]string) {
	switch rng.IntN(7) {
	case 0:
		o.ledger = o.ledger[rng.IntN(len(o.ledger)+1):]
	case 1:
		o.ledger = o.ledger[:rng.IntN(len(o.ledger)+1)]
	case 2:
		route := []string{"/payments", "/refunds", "/pay"}[rng.IntN(3)]
		o.ledger = slices.DeleteFunc(o.ledger, func(row []string) bool { return strings.HasSuffix(routeOfRow[row[2]], route) })
		if rng.IntN(2) == 0 { // and the log has only its errors
			o.log = slices.DeleteFunc(o.log, func(row []string) bool { return strings.HasSuffix(row[3], route) && row[4] == "201" })
		}
	case 3:
		o.log = o.log[:rng.IntN(len(o.log)+1)]
	default:
		respell, column, share := respellings[rng.IntN(len(respellings))], rng.IntN(2), []int{1, 3, 20}[rng.IntN(3)]
		tables := rng.IntN(4) // 0: the log; 1: both; otherwise the ledger
		for _, row := range o.ledger {
			if tables > 0 && rng.IntN(share) == 0 {
				row[column] = respell(row[column])
			}
		}
		for _, row := range o.log {
			if tables < 2 && rng.IntN(share) == 0 {
				row[1+column] = respell(row[1+column])
			}
		}
	}
}

func TestDamagedInputsNeverMarkAPaidKeyNotApplied(t *testing.T) {
	for name, shorten := range map[string]func(*outageInputTables){
		"a complete log":                func(*outageInputTables) {},
		"a proxy's log":                 (*outageInputTables).removeCustomersFromLog,
		"a service's log":               (*outageInputTables).removeUncertainRequestsFromLog,
		"a service's log, no customers": func(o *outageInputTables) { o.removeCustomersFromLog(); o.removeUncertainRequestsFromLog() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			freed := 0
			for seed := range uint64(100) {
				freed += reconcileRandomOutage(t, seed, shorten)
			}
			if freed < 150 {
				t.Errorf("only %d keys were freed from damaged files, so the test proves little", freed)
			}
		})
	}
}

// reconcileRandomOutage checks the verdicts from whole and from damaged tables, and counts the keys that the latter free.
func reconcileRandomOutage(t *testing.T, seed uint64, shorten func(*outageInputTables)) (freed int) {
	rng := rand.New(rand.NewPCG(seed, 0))
	o, paid, routes := randomOutage(rng)
	shorten(o)
	for i, row := range mustReconcile(t, o.inputWithTimesAndCluster(0)).Rows {
		if row.Verdict != map[bool]string{true: "committed", false: "not_applied"}[paid[i]] {
			t.Fatalf("seed %d, undamaged files: a key with paid = %v got %+v, want the true verdict", seed, paid[i], row)
		}
	}

	routeOfRow := map[string]string{}
	for i, row := range o.ledger {
		routeOfRow[row[2]] = routes[i]
	}
	for range 1 + rng.IntN(2) {
		damageLogOrLedgerAtRandom(rng, o, routeOfRow)
	}

	for i, row := range mustReconcile(t, o.inputWithTimesAndCluster(0)).Rows {
		if row.Verdict == "not_applied" {
			freed++
		}
		if row.Verdict == "not_applied" && paid[i] || row.Verdict == "committed" && !paid[i] {
			t.Fatalf("seed %d, damaged files: a key with paid = %v got %+v, want the true verdict or none", seed, paid[i], row)
		}
	}
	return freed
}
