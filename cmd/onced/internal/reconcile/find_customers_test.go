package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/idem"
)

// removeCustomersFromLog also removes the replays, which could no longer be told from other customers' successes.
func (o *outageInputTables) removeCustomersFromLog() {
	succeeded := map[[3]string]bool{}
	o.log = slices.DeleteFunc(o.log, func(row []string) bool {
		request := [3]string(row[1:4])
		isReplay := succeeded[request] && row[4] == "201"
		succeeded[request] = succeeded[request] || row[4] == "201"
		return isReplay
	})
	for _, row := range o.log {
		row[1] = ""
	}
}

func TestTheDigestFindsTheCustomerThatTheLogLacks(t *testing.T) {
	const key = "order-0001"
	withBob := func(o *outageInputTables) {
		o.addUncertainKey("bob", key, payments)
		o.addSuccessToLogAndLedger("carol", "d", payments)
	}
	for _, c := range []outageEditAndExpectedReasons{
		{"unpaid", func(*outageInputTables) {}, reasonList(notInLedger)},
		{"paid", func(o *outageInputTables) { o.addLedgerRow("alice", key) }, reasonList(inLedger)},
		{"paid, with the header's quotes", func(o *outageInputTables) { o.addLedgerRow("alice", `"`+key+`"`) }, reasonList(inLedger)},
		{"paid under another spelling of the customer", func(o *outageInputTables) { o.addLedgerRow("alice@example.com", key) }, reasonList(matchesNoRecord)},
		{"paid under another spelling of the key", func(o *outageInputTables) { o.addLedgerRow("7", "ORDER-1") }, reasonList(nearMatch)},
		{"paid under a prefix", func(o *outageInputTables) { o.addLedgerRow("7", "pay_"+key) }, reasonList(nearMatch)},
		{"a row without a key", func(o *outageInputTables) { o.addLedgerRow("7", "") }, reasonList(keyless)},
		{"no sent key", func(o *outageInputTables) { o.records[0].SentKey = "" }, reasonList(noSentKey)},
		{"another key in the log", func(o *outageInputTables) { o.log[1][2] = "order-0002" }, reasonList(otherKey)},
		{"two customers, one paid", func(o *outageInputTables) { withBob(o); o.addLedgerRow("bob", key) }, reasonList(notInLedger, inLedger)},
		{"two customers, both paid", func(o *outageInputTables) {
			withBob(o)
			o.addLedgerRow("bob", key)
			o.addLedgerRow("alice", key)
		}, reasonList(inLedger, inLedger)},
		{"two customers, and a third spelling", func(o *outageInputTables) { withBob(o); o.addLedgerRow("Bob", key) }, reasonList(matchesNoRecord, matchesNoRecord)},
		{"two customers, and the unpaid one got a success", func(o *outageInputTables) {
			withBob(o)
			o.addLedgerRow("bob", key)
			o.log[1][4] = "201"
		}, reasonList(missesSuccesses, inLedger)},
		{"another customer has succeeded with the key", func(o *outageInputTables) { o.addSuccessToLogAndLedger("bob", key, payments) }, reasonList(notInLedger)},
		{"the customer's similar key has succeeded", func(o *outageInputTables) { o.addSuccessToLogAndLedger("alice", "ORDER-0001", payments) }, reasonList(nearMatch)},
		{"somebody has succeeded with the key, and the only row is the customer's", func(o *outageInputTables) {
			o.logRequest("alice", key, payments, "201")
			o.addLedgerRow("alice", key)
		}, reasonList(usedAgain)},
		{"somebody has used the key on another route", func(o *outageInputTables) {
			o.logRequest("alice", key, "POST /refunds", "500")
			o.addLedgerRow("alice", key)
		}, reasonList(usedElsewhere)},
		{"the ledger lacks one of two successes with a key", func(o *outageInputTables) { o.logSuccess("bob", "c", payments) }, reasonList(missesSuccesses)},
		{"no caller rule", func(o *outageInputTables) { o.records[0].Key = key; o.addLedgerRow("alice", key) }, reasonList(inLedger)},
		{"no caller rule, and two customers", func(o *outageInputTables) {
			o.records[0].Key = key
			o.ledger = append(o.ledger, []string{"alice", key, "p"}, []string{"bob", key, "p"})
		}, reasonList(severalRows)},
		{"a guard behind the service", func(o *outageInputTables) {
			o.records = append(o.records, o.records[0])
			o.records[1].Namespace = "payouts"
		}, reasonList(sharedCustomerAndKey, sharedCustomerAndKey)},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := outageWithUnappliedKey(key)
			c.modify(o)
			o.removeCustomersFromLog()
			in := inputFromTexts(o.csvTexts())
			in.Cluster = o.cluster()
			for i, row := range reconcileAndAssertReasons(t, in, c.reasons...).Rows {
				if want := []string{"alice", "bob"}[i]; row.Verdict == "committed" && o.ledger[row.LedgerLine-2][0] != want {
					t.Errorf("committed row %+v, want the ledger's row of %s", row, want)
				}
			}
		})
	}
}

func TestALogMayMixRowsWithAndWithoutCustomers(t *testing.T) {
	proxyRow := func(o *outageInputTables) {
		o.log = slices.Insert(o.log, 2, []string{"request-1", "-", "order-0001", payments, "502"})
	}
	runOutageCases(t, []outageEditAndExpectedReasons{
		{"a dash", func(o *outageInputTables) { o.log[1][1] = "-"; o.addLedgerRow("alice", "order-0001") }, reasonList(inLedger)},
		{"the proxy's row and the service's", proxyRow, reasonList(notInLedger)},
		{"the proxy's row vouches for no other spelling", func(o *outageInputTables) {
			proxyRow(o)
			o.addLedgerRow("a", "order-0001")
		}, reasonList(otherCustomer)},
		{"the cluster lacks the other customer's success", func(o *outageInputTables) {
			o.log[1][1] = ""
			o.addSuccessToLogAndLedger("bob", "order-0001", payments)
		}, reasonList(matchesNoRecord)},
	})
}

func TestAKeyAloneShowsNoSuccessIfCustomersShareKeys(t *testing.T) {
	o := &outageInputTables{}
	o.addLedgerRow("dave", "2")
	o.addSuccessToLogAndLedger("carol", "1", payments)
	o.addLedgerRow("dave", "1")
	o.addUncertainKey("alice", "order-0001", payments)
	o.logSuccess("carol", "2", payments) // the ledger ends before this request, and has the key for dave
	o.ledger[1], o.ledger[2] = o.ledger[2], o.ledger[1]
	o.removeCustomersFromLog()
	reconcileAndAssertReasons(t, inputFromTexts(o.csvTexts()), sharedKeys)
	reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(0), notInCluster)

	o.addLedgerRow("carol", "2")
	reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(0), notInLedger)
}

func TestALedgerWithOtherCustomerNumbersCommitsNothing(t *testing.T) {
	o := &outageInputTables{}
	o.addSuccessToLogAndLedger("1", "order-a", payments)
	o.addSuccessToLogAndLedger("2", "order-a", payments)
	o.addSuccessToLogAndLedger("1", "order-b", payments)
	o.addUncertainKey("2", "order-b", payments)
	o.addSuccessToLogAndLedger("1", "order-c", payments)
	for _, row := range o.ledger { // customer 1 is account 2
		row[0] = map[string]string{"1": "2", "2": "3"}[row[0]]
	}
	reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(0), customersDiffer)
	o.removeCustomersFromLog()
	reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(0), usedAgain)
	o.log = slices.Delete(o.log, 2, 3)
	reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(0), notInCluster)
}

// distantCluster takes a second for each lookup, and fails that of one key.
type distantCluster struct {
	fakeCluster
	unreadableKey string
}

func (c distantCluster) Record(namespace, key string) (*idem.Record, error) {
	time.Sleep(time.Second)
	if key == c.unreadableKey {
		return nil, errors.New("no leader")
	}
	return c.fakeCluster.Record(namespace, key)
}

func TestTheRowsOfOtherCustomersAreLookedUpConcurrently(t *testing.T) {
	const key, customers = "order-0001", 100
	for want, spoil := range map[Reason]func(*distantCluster){
		notInLedger:     func(*distantCluster) {},
		matchesNoRecord: func(c *distantCluster) { c.committed = slices.Delete(c.committed, 50, 51) },
		clusterUnread:   func(c *distantCluster) { c.unreadableKey = c.committed[50].Key },
	} {
		synctest.Test(t, func(t *testing.T) {
			o := outageWithUnappliedKey(key)
			for i := range customers {
				o.addSuccessToLogAndLedger(fmt.Sprint("customer-", i), key, payments)
			}
			o.log = slices.DeleteFunc(o.log, func(row []string) bool { return row[2] == key && row[4] == "201" })
			o.removeCustomersFromLog()
			in, cluster, began := inputFromTexts(o.csvTexts()), distantCluster{fakeCluster: o.cluster()}, time.Now()
			spoil(&cluster)
			in.Cluster = cluster

			reconcileAndAssertReasons(t, in, want)
			if took := time.Since(began); took > customers/10*time.Second {
				t.Errorf("%q: %d lookups took %v, want most of them at once", want, customers, took)
			}
		})
	}
}
