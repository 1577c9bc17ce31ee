package reconcile

import (
	"bytes"
	"regexp"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// finding is what the files say about an intent that is uncertain.
type finding struct {
	records      int // that are tied to it
	line         int // of its row in the ledger
	response     jsontext.Value
	unfinished   bool // the row says so itself
	otherRow     int  // the line of a second row, with another response
	otherSuccess int  // the line in the log of another request that succeeded with it
}

func (j *join) readLedger() error {
	j.search = newSearch(j.intents)
	err := outcomefile.ReadLedger(j.Ledger, func(effect outcomefile.Effect) error {
		in := j.intents[nameOf(effect.Customer, effect.Key)]
		j.search.see(effect, in != nil && (in.admitted.line > 0 || in.open != nil))
		if in == nil {
			return nil
		}
		in.inLedger = true
		if in.open == nil {
			return nil
		}
		return in.open.add(effect)
	})
	j.search.seeUnbooked(j.intents)
	return err
}

// noEffect matches the states of rows that a ledger has only if a whole table was saved.
var noEffect = regexp.MustCompile(`(?i)fail|declin|den(y|ied)|reject|refused|error|cancel|void|abort|abandon|expired|time.?out|` +
	`pending|processing|progress|requires|initiated|incomplete|unpaid|unknown|^[45]\d\d$`)

func (f *finding) add(effect outcomefile.Effect) error {
	response, err := effect.Response()
	switch {
	case f.line == 0:
		f.line, f.response = effect.Line, response
		f.unfinished = noEffect.MatchString(effect.Text("state")) || noEffect.MatchString(effect.Text("status"))
	case !bytes.Equal(response, f.response):
		f.otherRow = effect.Line
	}
	return err
}
