// Package reconcile is the logic of onced reconcile. It finds the verdicts on uncertain keys by
// joining three files: an export of those keys, the service's log of requests, and its ledger of
// effects, such as a table of payments. The comment on reconciler explains how it decides.
package reconcile

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"time"
)

// File is one of the three tables.
type File struct {
	io.Reader
	Name  string
	Saved time.Time // zero if it is not known, as for a pipe
}

// Input is what the verdicts are taken from.
type Input struct {
	Export, Log, Ledger File
	Cluster             Cluster

	// Authoritative is the operator's word that no effect can exist without its row in the ledger.
	Authoritative bool

	Done        []string // the states of work that took effect, none of them empty
	StateColumn string   // the column with the state of a row, or NoStateColumn
}

// Row is what was found for one uncertain key.
type Row struct {
	Ref      string
	Verdict  string // committed, not_applied, or empty
	Response jsontext.Value
	Reason   Reason

	RequestID, Customer, Key, Route string
	LogLine, LedgerLine             int // of the rows that the reason is about; 0 if there is none
}

// Miss is a request that succeeded, and that the ledger lacks.
type Miss struct {
	Line                 int
	Customer, Key, Route string
}

// Result has a row for each key of the export, in its order.
type Result struct {
	Rows   []Row
	Misses []Miss       // on the routes of uncertain keys, in the order of the log
	States []StateCount // of the rows of uncertain keys, most rows first

	// ClusterErr says why the cluster could not be read. The keys that needed it have no verdict.
	ClusterErr error
}

// reconciler holds the state of one Run, and decides the verdict on each uncertain key. Only Run
// creates one. It runs on the caller's goroutine, except for lookups in the cluster, and has no lock.
//
// A wrong not_applied runs the work twice, and a wrong committed loses it. A key's absence from the
// ledger proves nothing by itself, and neither does its presence unless the row's state is done. So
// whenever the evidence is incomplete, the key gets a Reason and no verdict.
//
// Run first gathers facts. It reads each file once, and each step needs those before it:
//
//   - readUncertainExport lists the uncertain records, each with its request id.
//   - readRequestLog groups the log by customer and key, and finds the request with each of those
//     ids.
//   - matchRecordsToRequests checks that a record really belongs to that request. This gives the
//     customer and key to find in the ledger. A record that the log lacks has its key and its route
//     from the export.
//   - readLedger finds the rows with that customer and key, their states, and rows that only
//     resemble them. If the log names no customer, the record's digest picks the row (sameKey). It
//     does not keep the ledger in memory.
//   - checkLedgerCoverage tests the ledger against the requests that are known to have succeeded.
//
// decideVerdict then only reads these facts, and the first reason against a verdict wins. A verdict
// needs a record that matches its request, and a key that no other record or successful request
// shares, on a route that does not reuse the keys of another. Beyond that:
//
//   - committed (decideKeyInLedger) needs ledger rows that agree with each other, whose state is
//     done, and that cannot belong to another route or to a similar key.
//   - not_applied (decideKeyNotInLedger) needs all of these: no ledger row resembles the key; the
//     lease has ended; log and ledger were saved no earlier than the export; the ledger has every
//     success of the route, with a new one before and a new one after its uncertain keys; and the
//     operator has set Authoritative. If the log lacks the request, nothing in the files shows that
//     the tables have the key which the guard reads. The cluster must then have those successes
//     (checkSuccessesAround).
type reconciler struct {
	Input
	records       []*uncertainRecord
	byID          map[string]*loggedRequest               // only the request ids of records
	requestsByKey map[customerAndKey]*loggedRequestsOfKey // every customer and key of the log
	successes     []successfulRequest
	routes        map[string]*routeLedgerCoverage
	logHasTimes   bool
	states        []StateCount

	// isKeyOfUnloggedRow says for the key of each success whether the ledger has it under a customer
	// for whom the log does not.
	isKeyOfUnloggedRow map[string]bool

	withoutCustomer  map[string]*sameKey // by the key without quotes
	routeOfOperation map[string]*routeLedgerCoverage
	cluster          clusterReader
	confirmations    map[guardedRoute]*confirmation
}

// Run reads the three files. An error names the file and the line, and there is then no result.
func Run(in Input) (*Result, error) {
	rc := &reconciler{
		Input:         in,
		byID:          map[string]*loggedRequest{},
		requestsByKey: map[customerAndKey]*loggedRequestsOfKey{},
		routes:        map[string]*routeLedgerCoverage{},

		isKeyOfUnloggedRow: map[string]bool{},
		withoutCustomer:    map[string]*sameKey{},
		routeOfOperation:   map[string]*routeLedgerCoverage{},
		confirmations:      map[guardedRoute]*confirmation{},
		cluster: clusterReader{
			Cluster: in.Cluster, records: map[namespaceAndKey]*storedRecord{}, sentKeys: map[string]map[string]string{},
		},
	}
	if err := rc.readUncertainExport(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Export.Name, err)
	}
	if err := rc.readRequestLog(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Log.Name, err)
	}
	rc.matchRecordsToRequests()
	if err := rc.readLedger(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Ledger.Name, err)
	}
	result := &Result{Misses: rc.checkLedgerCoverage(), States: rc.states}
	for _, r := range rc.records {
		result.Rows = append(result.Rows, rc.decideVerdict(r))
	}
	result.ClusterErr = rc.cluster.err
	return result, nil
}
