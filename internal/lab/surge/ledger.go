package surge

import (
	"fmt"
	"strings"
	"sync"
)

// Ledger records each run of the work and the responses that callers got, by key. It deduplicates nothing.
type Ledger struct {
	mu         sync.Mutex // guards both
	keys       map[string]*ledgerEntry
	lostLeases int
}

type ledgerEntry struct {
	runs      int
	response  string // of the last run
	received  string // the response that callers got; "": none
	disagreed bool   // callers got different responses
}

// entryFor returns the entry of a key, which may be new. The caller holds the mutex.
func (l *Ledger) entryFor(key string) *ledgerEntry {
	if l.keys == nil {
		l.keys = map[string]*ledgerEntry{}
	}
	if l.keys[key] == nil {
		l.keys[key] = &ledgerEntry{}
	}
	return l.keys[key]
}

// RecordRun notes that the work of a call has run, and returns its response.
func (l *Ledger) RecordRun(key string, id int64) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryFor(key)
	e.runs++
	e.response = responseForCallID(id)
	return e.response
}

// responseForCallID returns the response of a call's work, which has 64 bytes as JSON.
func responseForCallID(id int64) string { return fmt.Sprintf("%062d", id) }

func (l *Ledger) hasRun(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.keys[key] != nil
}

func (l *Ledger) recordResponse(key, response string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryFor(key)
	e.disagreed = e.disagreed || response == "" || e.received != "" && e.received != response
	e.received = response
}

func (l *Ledger) recordLostLease() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lostLeases++
}

// Verdict counts keys, except for LostLeases.
type Verdict struct {
	Effects    int `json:"effects"`    // whose work ran
	Double     int `json:"double"`     // whose work ran more than once
	Lost       int `json:"lost"`       // see Ledger.Judge
	Unsettled  int `json:"unsettled"`  // that are pending or uncertain, and so need an operator
	NoOutcome  int `json:"noOutcome"`  // those of the unsettled keys whose work ran
	LostLeases int `json:"lostLeases"` // of jobs

	Examples []string `json:"examples,omitempty"` // a few of the double and lost keys
}

// Err returns an error if an effect is double or lost.
func (v Verdict) Err() error {
	if v.Double+v.Lost == 0 {
		return nil
	}
	return fmt.Errorf("%d keys ran twice and %d are lost: %s", v.Double, v.Lost, strings.Join(v.Examples, "; "))
}

// Judge compares the ledger with the status of each key in the cluster. A key is lost if it ran
// and is free again, if it is committed and never ran, or if a caller got a response that is not
// the work's.
func (l *Ledger) Judge(statuses map[string]string) Verdict {
	l.mu.Lock()
	defer l.mu.Unlock()

	v := Verdict{LostLeases: l.lostLeases}
	for key := range statuses {
		l.entryFor(key)
	}

	for key, e := range l.keys {
		status := statuses[key]
		committed := status == "committed"
		unsettled := status == "pending" || status == "uncertain"
		ran := e.runs > 0
		if ran {
			v.Effects++
		}
		if unsettled {
			v.Unsettled++
		}
		if unsettled && ran {
			v.NoOutcome++
		}

		switch {
		case e.runs > 1:
			v.Double++
		case e.disagreed, e.received != "" && e.received != e.response, ran != committed && !unsettled:
			v.Lost++
		default:
			continue
		}
		if len(v.Examples) < 3 {
			example := fmt.Sprintf("%s ran %d times, has the status %q, and a caller got %q",
				key, e.runs, status, e.received)
			v.Examples = append(v.Examples, example)
		}
	}
	return v
}
