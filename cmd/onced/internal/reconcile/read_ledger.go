package reconcile

import (
	"bytes"
	"encoding/json/jsontext"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// uncertainKeyFindings is what the three files say about a customer and key that is uncertain.
type uncertainKeyFindings struct {
	records      int // how many uncertain records match it
	line         int // of its row in the ledger
	response     jsontext.Value
	notDone      int // the line of a row whose state is not done
	otherRow     int // the line of a second row, with another response
	otherSuccess int // the line in the log of another request that succeeded with it
}

func (rc *reconciler) readLedger() error {
	rc.search = newNearMatchSearch(rc.requestsByKey)
	states := newLedgerStateReader(rc.StateColumn, rc.Done)
	err := outcomefile.ReadLedger(rc.Ledger, func(effect outcomefile.Effect) error {
		requests := rc.requestsByKey[newCustomerAndKey(effect.Customer, effect.Key)]
		rc.search.addLedgerRow(effect, requests != nil && (requests.accepted.line > 0 || requests.uncertain != nil))
		done := states.readRowState(effect, requests != nil && requests.uncertain != nil)
		if requests == nil {
			return nil
		}
		requests.inLedger = true // in any state: work that is under way must not free its key
		if requests.uncertain == nil {
			return nil
		}
		if rc.StateColumn != NoStateColumn {
			effect = effect.WithoutColumn(rc.StateColumn) // the state is internal, and the customer gets the response
		}
		return requests.uncertain.addLedgerRow(effect, done)
	})
	if err != nil {
		return err
	}
	rc.search.addKeysNotInLedger(rc.requestsByKey)
	rc.states, err = states.summarizeStates()
	return err
}

func (f *uncertainKeyFindings) addLedgerRow(effect outcomefile.Effect, done bool) error {
	if !done {
		f.notDone = effect.Line
	}
	response, err := effect.Response()
	switch {
	case f.line == 0:
		f.line, f.response = effect.Line, response
	case !bytes.Equal(response, f.response):
		f.otherRow = effect.Line
	}
	return err
}
