// Package reconcile takes the verdicts on uncertain keys from a log of requests and a ledger
// of effects. The request id leads from a record to a customer and a key, and those lead to
// the effect.
//
// That the ledger lacks a key proves nothing by itself, and a wrong not_applied runs the
// work twice. So every doubt ends without a verdict, and with a reason.
//
// The files are read once each, in the order export, log, ledger. The ledger is not kept.
package reconcile

import (
	"fmt"
	"io"
	"time"

	"github.com/go-json-experiment/json/jsontext"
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

	// Authoritative is the operator's word that no effect can exist without its row in the ledger.
	Authoritative bool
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
	Misses []Miss // on the routes of uncertain keys, in the order of the log
}

// join is the state of one run.
type join struct {
	Input
	records   []*record
	byID      map[string]*requestID // those of records
	intents   map[name]*intent      // all of the log
	successes []success
	routes    map[string]*route
	search    *search
}

// Run reads the three files. An error names the file and the line, and there is then no result.
func Run(in Input) (*Result, error) {
	j := &join{Input: in, byID: map[string]*requestID{}, intents: map[name]*intent{}, routes: map[string]*route{}}
	if err := j.readExport(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Export.Name, err)
	}
	if err := j.readLog(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Log.Name, err)
	}
	j.tieRecords()
	if err := j.readLedger(); err != nil {
		return nil, fmt.Errorf("%s: %w", in.Ledger.Name, err)
	}
	result := &Result{Misses: j.proveRoutes()}
	for _, r := range j.records {
		result.Rows = append(result.Rows, j.decide(r))
	}
	return result, nil
}
