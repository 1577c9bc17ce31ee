package reconcile

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

const payments = "POST /payments"

var exportTime = time.Date(2026, 5, 3, 4, 10, 0, 0, time.UTC)

// outageInputTables is the three tables of a service.
type outageInputTables struct {
	records     []idem.Record
	log, ledger [][]string

	committed []idem.Record // what the cluster has beside the uncertain records
}

// clusterTime gives each request of the log its own minute, and each of its steps a second.
func clusterTime(request, step int) time.Time {
	return exportTime.Add(time.Duration(request-1000)*time.Minute + time.Duration(step)*time.Second)
}

func (o *outageInputTables) timeOfLastRequest(step int) string {
	return clusterTime(len(o.log)-1, step).Format(time.RFC3339)
}

func (o *outageInputTables) logRequest(customer, key, route, status string) (id string) {
	id = fmt.Sprint("request-", len(o.log))
	o.log = append(o.log, []string{id, customer, key, route, status})
	return id
}

func (o *outageInputTables) addLedgerRow(customer, key string) {
	o.ledger = append(o.ledger, []string{customer, key, fmt.Sprint("p", len(o.ledger))})
}

func (o *outageInputTables) addSuccessToLogAndLedger(customer, key, route string) {
	o.logSuccess(customer, key, route)
	o.addLedgerRow(customer, key)
}

func (o *outageInputTables) logSuccess(customer, key, route string) {
	o.logRequest(customer, key, route, "201")
	o.committed = append(o.committed, idem.Record{
		Namespace: "shop", Key: idem.StoredKey(key, customer), Status: "committed", Attempt: 1, Operation: route,
		CreatedAt: o.timeOfLastRequest(0), SettledAt: o.timeOfLastRequest(1),
	})
}

// addUncertainKey adds a request that leaves its key uncertain, in a namespace with a caller rule.
func (o *outageInputTables) addUncertainKey(customer, key, route string) {
	o.records = append(o.records, idem.Record{
		Namespace: "shop", Key: idem.StoredKey(key, customer), SentKey: key, Token: "1700000000000001", Version: 2,
		Operation: route, CorrelationID: o.logRequest(customer, key, route, "500"),
		CreatedAt: o.timeOfLastRequest(0), UncertainSince: o.timeOfLastRequest(1),
	})
}

// outageWithUnappliedKey returns an outage in which the ledger proves that a key of alice did not run.
func outageWithUnappliedKey(key string) *outageInputTables {
	o := &outageInputTables{}
	o.addSuccessToLogAndLedger("carol", "b", payments)
	o.addUncertainKey("alice", key, payments)
	o.addSuccessToLogAndLedger("carol", "c", payments)
	return o
}

func formatCSV(header string, rows [][]string) string {
	var text strings.Builder
	text.WriteString(header + "\n")
	_ = csv.NewWriter(&text).WriteAll(rows)
	return text.String()
}

func (o *outageInputTables) csvTexts() (export, log, ledger string) {
	var text strings.Builder
	_, _ = triage.Export(&text, o.records, exportTime)
	return text.String(), formatCSV("request_id,customer,key,route,status", o.log), formatCSV("customer,key,payment_id", o.ledger)
}

func inputFromTexts(export, log, ledger string) Input {
	file := func(name, text string) File { return File{strings.NewReader(text), name, exportTime} }
	return Input{
		Export: file("open.csv", export), Log: file("log.csv", log), Ledger: file("ledger.csv", ledger),
		Authoritative: true, StateColumn: NoStateColumn, Cluster: fakeCluster{},
	}
}

func mustReconcile(t testing.TB, in Input) *Result {
	t.Helper()
	result, err := Run(in)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// reconcileAndAssertReasons checks the reason of each key, and that only two reasons come with a verdict.
func reconcileAndAssertReasons(t *testing.T, in Input, reasons ...Reason) *Result {
	t.Helper()
	result := mustReconcile(t, in)
	var got []Reason
	for _, row := range result.Rows {
		got = append(got, row.Reason)
		if row.Verdict != map[Reason]string{inLedger: "committed", notInLedger: "not_applied"}[row.Reason] {
			t.Errorf("reconciled row %+v: its verdict does not fit its reason", row)
		}
	}
	if !slices.Equal(got, reasons) {
		t.Errorf("reasons of the reconciled keys = %q, want %q", got, reasons)
	}
	return result
}

// outageEditAndExpectedReasons is one difference from outageWithUnappliedKey("order-0001"), and the reasons that it leads to.
type outageEditAndExpectedReasons struct {
	name    string
	modify  func(o *outageInputTables)
	reasons []Reason
}

func reasonList(reasons ...Reason) []Reason { return reasons }

func runOutageCases(t *testing.T, changes []outageEditAndExpectedReasons) {
	for _, c := range changes {
		t.Run(c.name, func(t *testing.T) {
			o := outageWithUnappliedKey("order-0001")
			c.modify(o)
			reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), c.reasons...)
		})
	}
}

func TestOnlyTheRequestsOwnRecordGetsAVerdict(t *testing.T) {
	inner := func(key, operation string) func(o *outageInputTables) {
		return func(o *outageInputTables) {
			r := o.records[0]
			r.Namespace, r.Key, r.SentKey, r.Operation = "payouts", key, "", operation
			o.records = append(o.records, r)
		}
	}

	runOutageCases(t, []outageEditAndExpectedReasons{
		{"nothing", func(*outageInputTables) {}, reasonList(notInLedger)},
		{"no sent key", func(o *outageInputTables) { o.records[0].SentKey = "" }, reasonList(notInLedger)},
		{"no caller rule", func(o *outageInputTables) { o.records[0].Key, o.records[0].SentKey = "order-0001", "" }, reasonList(notInLedger)},
		{"key-mode", func(o *outageInputTables) { o.records[0].Key = idem.StoredKey("order-0001:live", "alice") }, reasonList(notInLedger)},
		{"a header in quotes", func(o *outageInputTables) { o.log[1][2] = `"order-0001"`; o.addLedgerRow("alice", `"order-0001"`) }, reasonList(inLedger)},
		{"an id that the export marks", func(o *outageInputTables) { o.log[1][0], o.records[0].CorrelationID = "007;=;'a", "007;=;'a" }, reasonList(notInLedger)},
		{"another name for the caller", func(o *outageInputTables) { o.log[1][1] = "alice@example.com" }, reasonList(notInLedger)},
		{"a named operation", func(o *outageInputTables) {
			o.records[0].Operation, o.log[0][3], o.log[1][3], o.log[2][3] = "pay", "pay", "pay", "pay"
		}, reasonList(notInLedger)},
		{"a row twice", func(o *outageInputTables) { o.records = append(o.records, o.records[0]) }, reasonList(notInLedger)},
		{"another name, and no sent key", func(o *outageInputTables) { o.log[1][1], o.records[0].SentKey = "alice@example.com", "" }, reasonList(otherKey)},
		{"the log has another key", func(o *outageInputTables) { o.log[1][2] = "order-0002" }, reasonList(otherKey)},
		{"a rounded customer", func(o *outageInputTables) { o.log[1][1] = "1.2E+19"; o.addLedgerRow("1.2E+19", "order-0001") }, reasonList(matchesNoRecord)},
		{"no customer", func(o *outageInputTables) { o.log[1][1] = ""; o.addLedgerRow("", "order-0001") }, reasonList(matchesNoRecord)},
		{"an effect id", func(o *outageInputTables) { o.records[0].EffectID = "e1" }, reasonList(hasEffectID)},
		{"another id", func(o *outageInputTables) { o.log[1][0] = "other" }, reasonList(notInLog)},
		{"no id", func(o *outageInputTables) { o.log[1][0], o.records[0].CorrelationID = "", "" }, reasonList(notInLog)},
		{"one id for two customers", func(o *outageInputTables) {
			o.log = slices.Insert(o.log, 2, []string{"request-1", "bob", "order-0001", payments, "500"})
		}, reasonList(sharedID)},
		{"a wrapped call", inner(idem.StoredKey("payout:a@example.com", ""), "pay_out"), reasonList(notInLedger, notARequest)},
		{"a wrapped call with the request's key", inner("order-0001", "pay_out"), reasonList(notInLedger, notARequest)},
		{"a wrapped call without an operation", inner("order-0001", ""), reasonList(notInLedger, notARequest)},
		{"a guard behind the service", inner("transfer-0001", payments), reasonList(notInLedger, otherKey)},
		{"a guard behind the service, with the same key", inner("order-0001", "POST /transfers"), reasonList(notInLedger, notARequest)},
		{"only that guard's namespace is exported", func(o *outageInputTables) { o.records[0].Operation = "POST /transfers" }, reasonList(notARequest)},
		{"a guard behind the service, with the same key and path", inner("order-0001", payments), reasonList(sharedCustomerAndKey, sharedCustomerAndKey)},
	})
}

func TestTheOperationMustBeTheLoggedRoute(t *testing.T) {
	for _, c := range []struct {
		operation, logged string
		want              Reason
	}{
		{"POST /", "POST /", notInLedger},
		{"POST /7", "POST /7", notInLedger},
		{payments, "POST /api/v1/payments/?a=/b", notInLedger},
		{"POST /v1/payments", "/payments", notInLedger},
		{payments, "post https://shop.example:443/payments HTTP/1.1", notInLedger},
		{"POST /payments ?0123456789abcdef", "POST /payments?shop=1", notInLedger},
		{"pay ?0123456789abcdef", "pay", notInLedger},
		{"POST /accounts/alice/pay", "POST /accounts/*/pay", notInLedger},
		{"POST /orders/7/pay", "POST /orders/{id}/pay", notInLedger},
		{"POST /%7Eshop/pay", "POST /~shop/pay", notInLedger},
		{"POST sha256:" + strings.Repeat("0", 64), payments, notInLedger},
		{"PUT /payments", payments, notARequest},
		{"POST /orders/7/refund", "POST /orders/7/pay", notARequest},
		{"POST /transfers/7", "POST /orders/7", notARequest},
		{"POST /transfers", "POST /orders/7", notARequest},
		{"POST /transfers", "POST /", notARequest},
		{"POST /transfers", "pay", notARequest},
	} {
		t.Run(c.operation+" as "+c.logged, func(t *testing.T) {
			o := outageWithUnappliedKey("order-0001")
			o.records[0].Operation = c.operation
			o.log[0][3], o.log[1][3], o.log[2][3] = c.logged, c.logged, c.logged
			reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), c.want)
		})
	}
}

func TestCommittedNeedsTheRequestsOwnLedgerRow(t *testing.T) {
	runOutageCases(t, []outageEditAndExpectedReasons{
		{"booked", func(o *outageInputTables) { o.addLedgerRow("alice", "order-0001") }, reasonList(inLedger)},
		{"the response was lost", func(o *outageInputTables) { o.addLedgerRow("alice", "order-0001"); o.log[1][4] = "201" }, reasonList(inLedger)},
		{"a row twice", func(o *outageInputTables) {
			o.addLedgerRow("alice", "order-0001")
			o.ledger = append(o.ledger, o.ledger[2])
		}, reasonList(inLedger)},
		{"two effects", func(o *outageInputTables) {
			o.addLedgerRow("alice", "order-0001")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(severalRows)},
		{"the key was used elsewhere", func(o *outageInputTables) { o.addSuccessToLogAndLedger("alice", "order-0001", "POST /refunds") }, reasonList(usedAgain)},
		{"a request elsewhere may have had the effect", func(o *outageInputTables) {
			o.logRequest("alice", "order-0001", "POST /refunds", "500")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(usedElsewhere)},
		{"an earlier one may have had it", func(o *outageInputTables) {
			o.logRequest("bob", "order-0002", "POST /refunds", "504")
			o.addLedgerRow("bob", "order-0002")
			o.addUncertainKey("bob", "order-0002", payments)
		}, reasonList(noSuccessAfter, usedElsewhere)},
		{"a request elsewhere was refused", func(o *outageInputTables) {
			o.logRequest("alice", "order-0001", "POST /refunds", "422")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(inLedger)},
		{"a redirect added the final slash", func(o *outageInputTables) {
			o.logRequest("alice", "order-0001", payments+"/", "308")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(inLedger)},
		{"refunds have the keys of their payments", func(o *outageInputTables) {
			o.logRequest("carol", "b", "POST /refunds", "201")
			o.addLedgerRow("bob", "paid-before-the-log")
			o.addUncertainKey("bob", "paid-before-the-log", "POST /refunds")
			o.addUncertainKey("bob", "paid-before-the-ledger", "POST /refunds")
			o.addSuccessToLogAndLedger("carol", "d", payments)
			o.logRequest("carol", "d", "POST /refunds", "201")
		}, reasonList(notInLedger, borrowedKeys, borrowedKeys)},
		{"the ledger has lowered another key", func(o *outageInputTables) {
			o.logRequest("alice", "ORDER-0001", payments, "201")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(nearRequest)},
	})
}

func TestNotAppliedNeedsALedgerThatIsCompleteForTheRoute(t *testing.T) {
	routes := func(proven, open string) func(o *outageInputTables) {
		return func(o *outageInputTables) {
			o.log[0][3], o.log[1][3], o.log[2][3] = proven, open, proven
			o.records[0].Operation = open
		}
	}

	runOutageCases(t, []outageEditAndExpectedReasons{
		{"it begins late", func(o *outageInputTables) { o.ledger = o.ledger[1:] }, reasonList(missesSuccesses)},
		{"it ends early", func(o *outageInputTables) { o.ledger = o.ledger[:1] }, reasonList(missesSuccesses)},
		{"it has a gap", func(o *outageInputTables) { o.logRequest("bob", "order-0002", payments, "303") }, reasonList(missesSuccesses)},
		{"the request itself succeeded", func(o *outageInputTables) { o.log[1][4] = "200" }, reasonList(missesSuccesses)},
		{"it lacks another route", func(o *outageInputTables) { o.logRequest("bob", "order-0002", "POST /refunds", "201") }, reasonList(notInLedger)},
		{"it lacks what had no effect", func(o *outageInputTables) {
			for _, status := range []string{"307", "4.02E+02", "404.0", "409 Conflict", "503", "", "-"} {
				o.logRequest("bob", "order-0002", payments, status)
			}
			o.logRequest("bob", "", payments, "200")
		}, reasonList(notInLedger)},
		{"both begin late", func(o *outageInputTables) { o.log, o.ledger = o.log[1:], o.ledger[1:] }, reasonList(noSuccessBefore)},
		{"both end early", func(o *outageInputTables) { o.log, o.ledger = o.log[:2], o.ledger[:1] }, reasonList(noSuccessAfter)},
		{"only a replay follows", func(o *outageInputTables) { o.log[2][2], o.ledger = "b", o.ledger[:1] }, reasonList(noSuccessAfter)},
		{"each request is logged at its start too", func(o *outageInputTables) {
			for _, line := range []int{2, 1, 0} {
				o.log = slices.Insert(o.log, line, append(slices.Clone(o.log[line][:4]), ""))
			}
		}, reasonList(notInLedger)},
		{"an earlier attempt", func(o *outageInputTables) {
			o.log = slices.Insert(o.log, 0, []string{"first", "alice", "order-0001", payments, "500"})
		}, reasonList(noSuccessBefore)},
		{"a later key", func(o *outageInputTables) { o.addUncertainKey("bob", "order-0002", payments) }, reasonList(noSuccessAfter, noSuccessAfter)},
		{"ids in the path", routes("POST /orders/7/pay?a=1", "POST /orders/ord_8c1f22/pay"), reasonList(notInLedger)},
		{"another route", routes("POST /refunds", payments), reasonList(noSuccessBefore)},
		{"a digit in a route's name", routes("POST /pay/b2b", "POST /pay/p2p"), reasonList(noSuccessBefore)},
	})

	o := outageWithUnappliedKey("order-0001")
	o.logRequest("bob", "order-0002", payments, "201")
	o.logRequest("bob", "order-0003", "POST /refunds", "201")
	if got := mustReconcile(t, inputFromTexts(o.csvTexts())).Misses; !slices.Equal(got, []Miss{{5, "bob", "order-0002", payments}}) {
		t.Errorf("successes that the ledger lacks = %v, want only bob's order-0002 in line 5", got)
	}
}

func TestNotAppliedNeedsAFreshAuthoritativeLedger(t *testing.T) {
	o := outageWithUnappliedKey("order-0001")
	o.addUncertainKey("bob", "order-0002", payments)
	o.addLedgerRow("bob", "order-0002")
	o.addSuccessToLogAndLedger("carol", "d", payments)
	for _, c := range []struct {
		change func(in *Input)
		want   Reason
	}{
		{func(*Input) {}, notInLedger}, // with equal times
		{func(in *Input) { in.Authoritative = false }, notAuthoritative},
		{func(in *Input) { in.Log.Saved = exportTime.Add(-1) }, staleLog},
		{func(in *Input) { in.Ledger.Saved = exportTime.Add(-1) }, staleLedger},
		{func(in *Input) { in.Ledger.Saved = time.Time{} }, staleLedger},
		{func(in *Input) { in.Export.Saved = time.Time{} }, staleLog},
	} {
		in := inputFromTexts(o.csvTexts())
		c.change(&in)
		reconcileAndAssertReasons(t, in, c.want, inLedger)
	}
	o.records[0].LeaseRuns, o.records[1].LeaseRuns = true, true
	reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), leaseRuns, inLedger)
}

func TestANearMatchGivesNoVerdict(t *testing.T) {
	const uuid = "0A1B2C3D-04E5-4F60-8172-93A4B5C6D7E8"
	for key, booked := range map[string][]string{
		uuid: {strings.ToLower(uuid), strings.ReplaceAll(uuid, "-", ""), "{" + uuid + "}", uuid[:32], "urn:uuid:" + uuid},
		"order-0001": {
			`"order-0001"`, `order-0001"`, `\x22order-0001\x22`, " order-0001\u00a0", "order–0001", "'order-0001",
			"order_1", "00order-0001", "<b>order-0001</b>", "\x1b[1morder-0001\x1b[0m", "order-0001:live",
			"pay_order-0001", "order-0001-charge",
		},
		"order-0001:test": {"order-0001"},
		"2026-007":        {"2026-7"},
		"00123":           {"123", "123.0", "123,00", `="00123"`, "1.23E+02"},
		"1234567":         {"1,234,567", "1 234 567,00"},
		"12.50":           {"12.5"},
		"12345678901234567890": {
			"1.23457E+19", "1,23E+19", "'1.2E+19", "12345700000000000000", "12345678901234500000",
			"12345678901234600000", "12345678901234567168", "1.2345678901234567e+19",
		},
		"9999999999999999": {"1E+16", "10000000000000000"},
		"9007199254740993": {"9007199254740992"},
		"1e5":              {"100000", "1.00E+05"},
		"=1+1":             {"2"},
		"Dec-25":           {"25-Dec", "12/25/2026", "46381"},
		"2026-05-03":       {"03.05.2026"},
		"Müller-1":         {"MÃ¼ller-1", "M?ller-1", "Mu\u0308ller-1", "Muller-1", "M%C3%BCller-1", `M\u00fcller-1`},
		"YWJj+/==":         {"YWJj%2B%2F%3D%3D", "YWJj /"},
	} {
		for _, spelling := range booked {
			t.Run(spelling, func(t *testing.T) {
				o := outageWithUnappliedKey(key)
				o.addLedgerRow("alice", spelling)
				if row := reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), nearMatch).Rows[0]; row.LedgerLine != 4 {
					t.Errorf("near match of %q: %+v, want ledger line 4", key, row)
				}
			})
		}
	}

	runOutageCases(t, []outageEditAndExpectedReasons{
		{"the customer", func(o *outageInputTables) { o.addLedgerRow("Alice ", "order-0001") }, reasonList(nearMatch)},
		{"as a retry spelled it", func(o *outageInputTables) {
			o.logRequest("alice", "ORDER-1", payments, "500")
			o.addLedgerRow("alice", "ORDER-1")
		}, reasonList(nearMatch)},
		{"an unknown customer", func(o *outageInputTables) { o.addLedgerRow("1.2E+19", "order-0001") }, reasonList(otherCustomer)},
		{"no key", func(o *outageInputTables) { o.addLedgerRow("alice", "NULL") }, reasonList(keyless)},
		{"no key, and a rounded customer", func(o *outageInputTables) { o.log[1][1] = "123456789012345"; o.addLedgerRow("1.23457E+14", "") }, reasonList(keyless)},
		{"an error for a key", func(o *outageInputTables) { o.addLedgerRow("", "#NAME?") }, reasonList(keyless)},
		{"the log names the wrong customer", func(o *outageInputTables) {
			o.log[1][1] = "anonymous"
			o.logRequest("alice", "order-0001", payments, "503")
			o.addLedgerRow("alice", "order-0001")
		}, reasonList(otherCustomer)},
		{"a retry under another name", func(o *outageInputTables) {
			o.logRequest("a", "order-0001", payments, "409")
			o.addLedgerRow("a", "order-0001")
		}, reasonList(otherCustomer)},
		{"another customer's own key", func(o *outageInputTables) { o.addSuccessToLogAndLedger("bob", "order-0001", payments) }, reasonList(notInLedger)},
		{"effects from before the log", func(o *outageInputTables) {
			for _, key := range []string{"order-000", "order-00011", "order-0010", "1", "2026-05-03"} {
				o.addLedgerRow("alice", key)
			}
			o.addLedgerRow("bob", "")
		}, reasonList(notInLedger)},
	})

	o := outageWithUnappliedKey("12345678901234567890")
	o.addLedgerRow("alice", "12345678901234567891")
	reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), notInLedger)
}

func TestLedgersAreReadInCommonFormats(t *testing.T) {
	export, log, _ := outageWithUnappliedKey("order-0001").csvTexts()
	const text = `{"payment id":"007"}`
	for ledger, response := range map[string]string{
		"\ufeffsep=;\r\nLedger of May\r\n\r\nKey;Customer;payment id;\r\nb;carol;1;\r\norder-0001;alice;007;\r\n;;;\r\n":       text,
		" customer |    key     | payment id\n----------+------------+---\n alice    | order-0001 | 007\n(1 row)\n":            text,
		"customer,key,payment id\ncarol,b,1\n\ufeffcustomer,key,payment id\nalice,order-0001,007":                              text,
		"customer\tkey\tid\tnote\nalice\torder-0001\t7\t\\N\n":                                                                 `{"id":"7","note":null}`,
		"customer,key,note\nalice,order-0001,\"two\nlines\"\n":                                                                 `{"note":"two\nlines"}`,
		"customer,key,paid,response\nalice,order-0001,May,\"{\n\"\"a\"\": 1.10,\n\"\"b\"\": [1, 2, 3]}\"\n":                    `{"a":1.10,"b":[1,2,3]}`,
		`[{"customer":"alice","key":"order-0001","id":7,"card":{"last":"4242"}},{"customer":4711,"key":12345678901234567890}]`: `{"card":{"last":"4242"},"id":7}`,
		"```csv\ncustomer,key\nalice,order-0001\n```\n":                                                                        "",
	} {
		if row := reconcileAndAssertReasons(t, inputFromTexts(export, log, ledger), inLedger).Rows[0]; string(row.Response) != response {
			t.Errorf("response from the ledger %q = %s, want %s", ledger, row.Response, response)
		}
	}
	o := &outageInputTables{}
	o.addUncertainKey("total", "7", payments)
	export, log, _ = o.csvTexts()
	reconcileAndAssertReasons(t, inputFromTexts(export, log, "customer,key\ntotal,7\n"), inLedger) // elsewhere that is a count of rows
}

func TestMalformedRowFailsTheWholeReconciliation(t *testing.T) {
	export, log, ledger := outageWithUnappliedKey("order-0001").csvTexts()
	for _, c := range []struct{ export, log, ledger, want string }{
		{ledger: ledger + "order-0001,p9\n", want: "ledger.csv: line 4: wrong number of fields"},
		{ledger: ledger + "alice,order-00", want: "ledger.csv: line 4: wrong number of fields"},
		{ledger: ledger + "bob,\"x,p8\nalice,order-0001,p9\n", want: "ledger.csv: lines 4 to 5"},
		{ledger: ledger + "bob,\"x,p8\nalice,order-0001\",p9\n", want: "ledger.csv: line 4: the key or the customer has a line break"},
		{ledger: ledger + "bob,x,\"p8\nalice,order-0001,p9\"\n", want: "lines 4 to 5, of which none was read: column 3 has a line break"},
		{ledger: ledger + "key,customer,payment_id\norder-0001,alice,p9\n", want: "line 4: a second header"},
		{ledger: "alice,order-0001,p9\n" + ledger, want: "line 1 looks like a row"},
		{ledger: ledger + "M\xfcller,x,p9\n", want: "line 4: the text is not UTF-8"},
		{ledger: ledger + "alice,order-0001,1.2E+19\n", want: "line 4: the payment_id 1.2E+19 looks like"},
		{ledger: "customer,key,response\nalice,order-0001,paid\n", want: "line 2: response is not JSON"},
		{ledger: `{"customer":"alice","key":"order-0001","response":1E+5}`, want: "line 1: the response 1E+5 looks like"},
		{ledger: "user,key\n", want: "line 1 must name the columns, customer and key among them"},
		{ledger: `{"customer":"alice","id":"order-0001"}`, want: `line 1: has no member "key"`},
		{ledger: `[{"customer":"carol","key":"b"},`, want: "ledger.csv: line 1: "},
		{ledger: "\n", want: "ledger.csv: the file is empty"},
		{ledger: log, want: "ledger.csv: line 2: this is a log"},
		{log: log + "r9,bob,x,POST /payments,OK\n", want: `log.csv: line 5: the status is "OK"`},
		{log: log + "r9,\"bob\r\",x,POST /payments,200\n", want: "log.csv: line 5: the key or the customer has a line break"},
		{log: "request_id,customer,key\n", want: "route and status among them"},
		{export: strings.Replace(export, "/shop/", "/shoq/", 1), want: "open.csv: line 2: "},
		{export: strings.Replace(export, "effectId", "x", 1), want: "effectId among them"},
	} {
		result, err := Run(inputFromTexts(cmp.Or(c.export, export), cmp.Or(c.log, log), cmp.Or(c.ledger, ledger)))
		if result != nil || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Run with an unreadable row: error = %v, want %q and no result", err, c.want)
		}
	}
}

// assertVerdictsReadBackFromCSV returns the CSV of a result, and checks that resolve --from reads the same verdicts from it.
func assertVerdictsReadBackFromCSV(t *testing.T, result *Result) string {
	t.Helper()
	var text strings.Builder
	if err := result.WriteCSV(&text); err != nil {
		t.Fatal(err)
	}
	next, err := outcomefile.OpenVerdicts(strings.NewReader(text.String()))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range result.Rows {
		got, err := next()
		if err != nil || got.Ref != want.Ref || got.Verdict != want.Verdict ||
			strings.ReplaceAll(string(got.Response), `\u003b`, ";") !=
				strings.ReplaceAll(string(want.Response), `\u003b`, ";") {
			t.Fatalf("a written row is read back as %+v, %v; want %+v", got, err, want)
		}
	}
	if _, err := next(); err != io.EOF {
		t.Fatalf("reading after the last row: error = %v, want io.EOF", err)
	}
	return text.String()
}

func TestCSVEscapesCellsThatLookLikeFormulasOrNumbers(t *testing.T) {
	o := &outageInputTables{}
	o.addUncertainKey("007", "=1+1", "POST /a;=b")
	o.ledger = [][]string{{"007", "=1+1", "x;=cmd"}}
	const want = `,committed,"{""payment_id"":""x\u003b=cmd""}",the ledger has it,request-0,'007,'=1+1,"POST /a;'=b",2,2` + "\n"
	if got := assertVerdictsReadBackFromCSV(t, mustReconcile(t, inputFromTexts(o.csvTexts()))); !strings.HasSuffix(got, want) {
		t.Errorf("CSV with cells that look like formulas = %q, want it to end with %q", got, want)
	}
}

// Whatever the files hold, the output can be resolved, and no key whose row is in the ledger is freed.
func FuzzRun(f *testing.F) {
	export, log, ledger := outageWithUnappliedKey("order-0001").csvTexts()
	f.Add(export, log, ledger, "")
	f.Add(export, log, ledger+"bob,x,\"p8\n", "carol,d,p9\"\n")
	f.Add(export, log, `{"customer":"alice","key":"order-0001","response":[1]}`, "")
	f.Fuzz(func(t *testing.T, anyExport, anyLog, before, after string) {
		if result, err := Run(inputFromTexts(anyExport, anyLog, before+after)); err == nil {
			assertVerdictsReadBackFromCSV(t, result)
		}
		result, err := Run(inputFromTexts(export, log, ledger+before+"\nalice,order-0001,p7\n"+after))
		if err == nil && result.Rows[0].Verdict == "not_applied" {
			t.Fatal("a paid key is freed")
		}
	})
}
