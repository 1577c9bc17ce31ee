package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// DefaultDone are the states that count as done unless the operator names others. No state is
// learned from the requests that succeeded, because some services return 200 for a decline.
var DefaultDone = []string{"completed", "succeeded", "paid", "captured", "settled", "refunded", "disputed", "2xx"}

// NoStateColumn is the Input.StateColumn of a ledger in which no column has the state.
const NoStateColumn = "none"

// States says how the states of the ledger were read.
type States struct {
	Columns []string     // that may have the state; with more than one, nothing is committed
	AllDone bool         // the ledger does not tell its rows apart, so each counts as done
	Only    string       // the state of all rows, if that is the cause of AllDone
	Counts  []StateCount // most rows first; empty unless one column has decided the verdicts

	// DoneByHTTPStatus says that a row of an uncertain key is done only because 2xx is.
	DoneByHTTPStatus bool
}

// StateCount is the number of rows of uncertain keys that have one state.
type StateCount struct {
	State string
	Rows  int
	Done  bool
}

// ledgerStateReader finds the state of each row of the ledger, and says whether that is done.
//
// Two things are known only after the last row, and can overrule that: how many state columns
// there are, since each JSON object has its own members, and whether all rows have one state.
type ledgerStateReader struct {
	namedColumn string
	namedDone   bool
	done        map[string]bool

	isState map[string]bool // for each extra column that was seen
	columns []string

	hasRows bool
	first   string // the state of the first row
	mixed   bool   // another row has another state
	counts  map[string]*StateCount
}

func newLedgerStateReader(column string, done []string) *ledgerStateReader {
	s := &ledgerStateReader{
		namedColumn: column, namedDone: len(done) > 0,
		done: map[string]bool{}, isState: map[string]bool{}, counts: map[string]*StateCount{},
	}
	if !s.namedDone {
		done = DefaultDone
	}
	for _, state := range done {
		s.done[normalizeLedgerState(state)] = true
	}
	return s
}

// normalizeLedgerState keeps more than normalizeForMatching does: -1 and 1 are two states.
func normalizeLedgerState(state string) string {
	return strings.ToLower(norm.NFC.String(strings.TrimSpace(state)))
}

var (
	stateWord = regexp.MustCompile(`(?i)(^|\PL)(state|status)($|\PL)`)

	// camelWord matches a word of a name such as paymentStatus or HTTPStatusCode.
	camelWord = regexp.MustCompile(`\p{Lu}\p{Ll}+`)

	successStatus = regexp.MustCompile(`^2\d\d([.,]0+| ok| created)?$`)

	// acceptedStatus matches 202, by which a receiver says that it has not done the work yet.
	acceptedStatus = regexp.MustCompile(`(^|\D)202($|\D)`)

	// knownUnfinished matches the states that are not done even if all rows have them.
	knownUnfinished = regexp.MustCompile(`fail|declin|den(y|ied)|reject|refused|error|` +
		`cancel|void|abort|abandon|expired|time.?out|` +
		`pending|processing|progress|requires|initiated|incomplete|unpaid|unknown|^[45]\d\d$|` +
		`created|authori[sz]|queued|wait|started|submitted|scheduled|running|retry|review|draft|uncaptured|unsettled|` +
		`(^|\PL)(new|open|init|hold|held|reserved|not|false)($|\PL)`)
)

// readRowState returns whether a row is done. It counts the states of the rows of uncertain keys.
func (s *ledgerStateReader) readRowState(effect outcomefile.Effect, uncertain bool) (done bool) {
	written := s.stateOfRow(effect)
	state := normalizeLedgerState(written)
	if !s.hasRows {
		s.hasRows, s.first = true, written
	}
	s.mixed = s.mixed || state != normalizeLedgerState(s.first)
	done = s.isDone(state)
	if uncertain {
		if s.counts[state] == nil {
			s.counts[state] = &StateCount{State: written, Done: done}
		}
		s.counts[state].Rows++
	}
	return done
}

func (s *ledgerStateReader) isDone(state string) bool {
	return s.done[state] || s.isDoneByHTTPStatus(state)
}

func (s *ledgerStateReader) isDoneByHTTPStatus(state string) bool {
	return s.done["2xx"] && (state == "2xx" || successStatus.MatchString(state)) && !acceptedStatus.MatchString(state)
}

// stateOfRow returns the state of a row. It is empty if the row has none, or more than one.
func (s *ledgerStateReader) stateOfRow(effect outcomefile.Effect) string {
	var states []string
	for column, text := range effect.ExtraColumns() {
		if s.isStateColumn(column) {
			states = append(states, text)
		}
	}
	if len(states) != 1 {
		return ""
	}
	return strings.TrimSpace(states[0])
}

// isStateColumn reports whether a column may hold the state, and if so adds it to s.columns.
func (s *ledgerStateReader) isStateColumn(column string) bool {
	is, seen := s.isState[column]
	if seen {
		return is
	}
	switch s.namedColumn {
	case "":
		is = stateWord.MatchString(camelWord.ReplaceAllString(column, " $0 "))
	case NoStateColumn:
	default:
		is = outcomefile.SameColumn(column, s.namedColumn)
	}
	s.isState[column] = is
	if is && !slices.ContainsFunc(s.columns, func(other string) bool { return outcomefile.SameColumn(column, other) }) {
		s.columns = append(s.columns, column)
	}
	return is
}

// summarizeStates is called after the last row. hasSuccess says that the ledger has the row of a
// request that succeeded.
func (s *ledgerStateReader) summarizeStates(hasSuccess bool) (States, error) {
	states := States{Columns: s.columns}
	switch {
	case !s.hasRows || len(s.columns) > 1:
	case len(s.columns) == 0 && s.namedColumn != "" && s.namedColumn != NoStateColumn:
		return states, s.missingColumnError()
	case len(s.columns) == 0 && s.namedDone:
		return states, errors.New("--done needs a state column: save one named state, or name it with --state-column")
	case len(s.columns) == 0:
		states.AllDone = true
	case !s.namedDone && !s.mixed && hasSuccess && s.isUnrecognizedState(normalizeLedgerState(s.first)):
		states.AllDone, states.Only = true, s.first
	default:
		states.Counts = s.sortedCounts()
		states.DoneByHTTPStatus = slices.ContainsFunc(slices.Collect(maps.Keys(s.counts)), s.isDoneByHTTPStatus)
	}
	return states, nil
}

// missingColumnError lists the columns from which the operator can choose, and suggests none.
func (s *ledgerStateReader) missingColumnError() error {
	remedy := "save the ledger with the state of each row"
	if others := slices.Sorted(maps.Keys(s.isState)); len(others) > 0 {
		remedy = fmt.Sprintf("name the one that says whether the work took effect, and its finished states with --done; "+
			"the ledger has %.1000s", strings.Join(others, ", "))
	}
	return fmt.Errorf("--state-column: beside customer and key, there is no column %q: %s", s.namedColumn, remedy)
}

// isUnrecognizedState reports whether a state is neither done, nor empty, nor known as unfinished.
func (s *ledgerStateReader) isUnrecognizedState(state string) bool {
	letters := normalizeForMatching(state) // tools print NULL as -, (null) or <NULL>
	empty := letters == "" || isErrorOrNullCell(letters)
	return !s.isDone(state) && !empty && !knownUnfinished.MatchString(state) && !acceptedStatus.MatchString(state)
}

func (s *ledgerStateReader) sortedCounts() (counts []StateCount) {
	for _, count := range s.counts {
		counts = append(counts, *count)
	}
	slices.SortFunc(counts, func(a, b StateCount) int {
		return cmp.Or(cmp.Compare(b.Rows, a.Rows), cmp.Compare(a.State, b.State))
	})
	return counts
}
