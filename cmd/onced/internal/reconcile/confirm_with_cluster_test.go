package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

type fakeCluster struct {
	uncertain, committed []idem.Record
	err                  error
	calls                *int
}

func (c fakeCluster) Record(namespace, key string) (*idem.Record, error) {
	if c.calls != nil {
		*c.calls++
	}
	for i, r := range c.committed {
		if r.Namespace == namespace && r.Key == key {
			return &c.committed[i], c.err
		}
	}
	return nil, c.err
}

func (c fakeCluster) UncertainRecords(string) ([]idem.Record, error) { return c.uncertain, c.err }

func (o *outageInputTables) cluster() fakeCluster {
	return fakeCluster{uncertain: slices.Clone(o.records), committed: o.committed}
}

func (o *outageInputTables) removeUncertainRequestsFromLog() {
	o.log = slices.DeleteFunc(o.log, func(row []string) bool { return row[4] == "500" || row[4] == "409" })
}

// inputWithTimesAndCluster gives the log a column time, from a clock that is ahead of the cluster's.
func (o *outageInputTables) inputWithTimesAndCluster(ahead time.Duration) Input {
	var timed [][]string
	for _, row := range o.log {
		var request int
		_, _ = fmt.Sscanf(row[0], "request-%d", &request)
		timed = append(timed, append(slices.Clone(row), clusterTime(request, 1).Add(ahead).Format(time.DateTime)))
	}
	export, _, ledger := o.csvTexts()
	in := inputFromTexts(export, formatCSV("request_id,customer,key,route,status,time", timed), ledger)
	in.Cluster = o.cluster()
	return in
}

func TestAKeyThatTheLogLacksIsFreedOnlyIfTheClusterConfirmsTheTables(t *testing.T) {
	const key = "order-0001"
	withoutCallerRule := func(o *outageInputTables) {
		o.records[0].Key, o.records[0].SentKey = key, ""
		o.committed[0].Key, o.committed[1].Key = idem.StoredKey("b", ""), idem.StoredKey("c", "")
	}
	otherColumn := func(column int) func(o *outageInputTables) {
		return func(o *outageInputTables) {
			for i, line := range []int{0, 2} {
				o.ledger[i][column] += "7"
				o.log[line][1+column] += "7"
			}
		}
	}
	operations := func(uncertain, committed, logged string) func(o *outageInputTables) {
		return func(o *outageInputTables) {
			o.records[0].Operation, o.committed[0].Operation, o.committed[1].Operation = uncertain, committed, committed
			o.log[0][3], o.log[2][3] = logged, logged
		}
	}

	for _, c := range []outageEditAndExpectedReasons{
		{"unpaid", func(*outageInputTables) {}, reasonList(notInLedger)},
		{"paid", func(o *outageInputTables) { o.addLedgerRow("alice", key); o.committed = nil }, reasonList(inLedger)},
		{"paid under another spelling of the customer", func(o *outageInputTables) { o.addLedgerRow("7", key) }, reasonList(matchesNoRecord)},
		{"paid under a prefix that the log has too", func(o *outageInputTables) {
			o.logRequest("alice", "pay_"+key, payments, "504")
			o.addLedgerRow("alice", "pay_"+key)
		}, reasonList(nearMatch)},
		{"the log has a success with the key", func(o *outageInputTables) { o.addSuccessToLogAndLedger("alice", key, payments) }, reasonList(usedAgain)},
		{"no sent key", func(o *outageInputTables) { o.records[0].SentKey = "" }, reasonList(noSentKey)},
		{"a sent key that is not the digest's", func(o *outageInputTables) { o.records[0].Key = idem.StoredKey("a+b", "") }, reasonList(changedExport)},
		{"no times in the export", func(o *outageInputTables) { o.records[0].UncertainSince = "5/3/2026 4:10" }, reasonList(changedExport)},
		{"an effect id", func(o *outageInputTables) { o.records[0].EffectID = "e1" }, reasonList(hasEffectID)},
		{"a lease that runs", func(o *outageInputTables) { o.records[0].LeaseRuns = true }, reasonList(leaseRuns)},

		{"the tables have other customers", otherColumn(0), reasonList(notInCluster)},
		{"the tables have other keys", otherColumn(1), reasonList(notInCluster)},
		{"they have another key for one success", func(o *outageInputTables) {
			o.addSuccessToLogAndLedger("dave", "d", payments)
			o.addSuccessToLogAndLedger("carol", "e", payments)
			o.committed[2].Key = "other"
		}, reasonList(notInCluster)},
		{"the oldest success is forgotten", func(o *outageInputTables) {
			o.log = slices.Insert(o.log, 0, []string{"request--5", "dave", "d", payments, "201"})
			o.addLedgerRow("dave", "d")
		}, reasonList(notInLedger)},
		{"no caller rule", withoutCallerRule, reasonList(notInLedger)},
		{"no caller rule, paid", func(o *outageInputTables) { withoutCallerRule(o); o.addLedgerRow("alice", key) }, reasonList(inLedger)},
		{"no caller rule, and the key is another column's by chance", func(o *outageInputTables) {
			withoutCallerRule(o)
			otherColumn(1)(o)
			o.addLedgerRow("bob", key)
		}, reasonList(notInCluster)},

		{"the ledger has a gap", func(o *outageInputTables) { o.logSuccess("bob", "d", payments) }, reasonList(missesSuccesses)},
		{"both tables begin late", func(o *outageInputTables) { o.log, o.ledger = o.log[1:], o.ledger[1:] }, reasonList(noSuccessBefore)},
		{"both tables end early", func(o *outageInputTables) { o.log, o.ledger = o.log[:2], o.ledger[:1] }, reasonList(noSuccessAfter)},
		{"only a replay follows", func(o *outageInputTables) { o.log[2][2], o.ledger = "b", o.ledger[:1] }, reasonList(noSuccessAfter)},
		{"the last success began before the key became uncertain", func(o *outageInputTables) {
			o.records[0].UncertainSince = o.timeOfLastRequest(1)
		}, reasonList(noSuccessAfter)},
		{"the later record was imported", func(o *outageInputTables) { o.committed[1].Attempt = 0 }, reasonList(noSuccessAfter)},
		{"the later record has failed", func(o *outageInputTables) { o.committed[1].Status = "failed" }, reasonList(noSuccessAfter)},
		{"the later record is of a second use of its key", func(o *outageInputTables) {
			o.records[0].UncertainSince = clusterTime(500, 0).Format(time.RFC3339)
			o.committed[1].CreatedAt = clusterTime(501, 0).Format(time.RFC3339)
		}, reasonList(noSuccessAfter)},

		{"a wrapped call", operations("pay_out", payments, payments), reasonList(routeNotInLog)},
		{"a path that is too long", operations("POST sha256:"+strings.Repeat("0", 64), payments, payments), reasonList(routeNotInLog)},
		{"another route", operations("POST /refunds", payments, payments), reasonList(routeNotInLog)},
		{"a prefix that a proxy removes", operations("POST /v1/payments", "POST /v1/payments", payments), reasonList(notInLedger)},
		{"a prefix of another service", operations("POST /v1/payments", "POST /v2/payments", payments), reasonList(noSuccessBefore)},
		{"names in the path", operations("POST /users/alice/pay", "POST /users/carol/pay", "POST /users/{name}/pay"), reasonList(notInLedger)},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := outageWithUnappliedKey(key)
			c.modify(o)
			o.removeUncertainRequestsFromLog()
			for _, ahead := range []time.Duration{0, 9 * time.Hour, -90 * time.Second} {
				reconcileAndAssertReasons(t, o.inputWithTimesAndCluster(ahead), c.reasons...)
			}
		})
	}
}

func TestAnEditedSentKeyFreesNothing(t *testing.T) {
	o := outageWithUnappliedKey("12345678901234567891")
	o.addLedgerRow("alice", "12345678901234567891")
	o.removeUncertainRequestsFromLog()
	cluster := o.cluster()
	o.records[0].SentKey = "1.23457E+19"
	in := o.inputWithTimesAndCluster(0)
	in.Cluster = cluster
	reconcileAndAssertReasons(t, in, changedExport)
}

func TestTheClusterIsAskedOnlyForWhatTheLogLacks(t *testing.T) {
	o := outageWithUnappliedKey("order-0001")
	for i := range 3 * maxConfirmedSuccesses {
		o.addSuccessToLogAndLedger("carol", fmt.Sprint("later-", i), payments)
	}
	refused := errors.New("connection refused")
	reconcile := func(err error, want Reason, wantCalls int) {
		t.Helper()
		in, calls := o.inputWithTimesAndCluster(0), 0
		in.Cluster = fakeCluster{o.records, o.committed, err, &calls}
		if got := reconcileAndAssertReasons(t, in, want).ClusterErr; calls != wantCalls || (got != nil) != (want == clusterUnread) {
			t.Errorf("%d lookups and the error %v, want %d lookups for %q", calls, got, wantCalls, want)
		}
	}
	reconcile(refused, notInLedger, 0)
	o.removeUncertainRequestsFromLog()
	reconcile(nil, notInLedger, maxConfirmedSuccesses)
	reconcile(refused, clusterUnread, 1)
}
