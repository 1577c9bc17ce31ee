package reconcile

import (
	"bytes"
	"encoding/json/jsontext"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// uncertainKeyFindings is what the three files say about a customer and key that is uncertain.
type uncertainKeyFindings struct {
	records  int // how many uncertain records match it
	line     int // of its row in the ledger
	customer string
	response jsontext.Value
	notDone  int // the line of a row whose state is not done
	otherRow int // the line of a second row, with another customer or response
}

func (rc *reconciler) readLedger() error {
	searches := rc.newNearMatchSearches()
	for _, s := range rc.successes {
		if s.route.hasUncertainKeys && !s.ofKey.withoutCustomer {
			rc.isKeyOfUnloggedRow[s.name.key()] = false
		}
	}
	states := newLedgerStateReader(rc.StateColumn, rc.Done)
	err := outcomefile.ReadLedger(rc.Ledger, func(effect outcomefile.Effect) error {
		row, owners := rc.matchLedgerRow(effect)
		for _, search := range searches {
			search.addLedgerRow(row)
		}
		if _, isOfSuccess := rc.isKeyOfUnloggedRow[effect.Key]; isOfSuccess && !row.isLogged && !row.isUncertain {
			rc.isKeyOfUnloggedRow[effect.Key] = true
		}
		done := states.readRowState(effect, row.isUncertain)
		if row.isUncertain && rc.StateColumn != NoStateColumn {
			effect = effect.WithoutColumn(rc.StateColumn) // the state is internal, and the customer gets the response
		}
		for _, found := range owners {
			if err := found.addLedgerRow(effect, done); err != nil {
				return err
			}
			found.records = max(found.records, len(owners))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, search := range searches {
		search.addKeysNotInLedger(rc.requestsByKey)
	}
	rc.states, err = states.summarizeStates()
	return err
}

// ledgerRow is a row of the ledger, and what the other files know about its customer and key.
type ledgerRow struct {
	name        customerAndKey
	line        int
	isUncertain bool // it belongs to an uncertain record
	isLogged    bool // the log has an accepted request with its customer and key
	isKeyLogged bool // the log has an accepted request with its key, and without a customer
}

// matchLedgerRow marks the requests that a row may be the effect of, in any state: work that is
// under way must not free its key. It returns the findings of the uncertain keys that the row belongs to.
func (rc *reconciler) matchLedgerRow(effect outcomefile.Effect) (row ledgerRow, owners []*uncertainKeyFindings) {
	row = ledgerRow{name: newCustomerAndKey(effect.Customer, effect.Key), line: effect.Line}
	if requests := rc.requestsByKey[row.name]; requests != nil && effect.Customer != "" {
		requests.inLedger, requests.ledgerCustomer = true, effect.Customer
		row.isLogged = requests.accepted.line > 0
		if requests.uncertain != nil {
			owners = append(owners, requests.uncertain)
		}
	}

	group := rc.withoutCustomer[unquoteKey(effect.Key)]
	for _, r := range group.recordsOf(effect.Customer) {
		r.name = newCustomerAndKey(effect.Customer, r.name.key())
		owners = append(owners, r.found)
	}
	if row.isUncertain = len(owners) > 0; row.isUncertain {
		return row, owners
	}

	if group != nil {
		group.others++
	}
	if requests := rc.requestsByKey[newCustomerAndKey("", effect.Key)]; requests != nil {
		if !requests.inLedger || requests.ledgerCustomer != effect.Customer {
			requests.ledgerCustomers++
		}
		requests.inLedger, requests.ledgerCustomer = true, effect.Customer
		row.isKeyLogged = requests.accepted.line > 0
	}
	return row, nil
}

func (f *uncertainKeyFindings) addLedgerRow(effect outcomefile.Effect, done bool) error {
	if !done {
		f.notDone = effect.Line
	}
	response, err := effect.Response()
	switch {
	case f.line == 0:
		f.line, f.customer, f.response = effect.Line, effect.Customer, response
	case effect.Customer != f.customer || !bytes.Equal(response, f.response):
		f.otherRow = effect.Line
	}
	return err
}
