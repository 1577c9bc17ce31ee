package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// NoStateColumn is the Input.StateColumn of a ledger in which every row is done.
const NoStateColumn = "none"

// StateCount is the number of rows of uncertain keys that have one state.
type StateCount struct {
	State string
	Rows  int
	Done  bool
}

// ledgerStateReader finds the state of each row of the ledger, and says whether that is done.
type ledgerStateReader struct {
	column string
	done   map[string]bool

	isState map[string]bool // for each extra column that was seen; each JSON object has its own
	hasRows bool
	counts  map[string]*StateCount
}

func newLedgerStateReader(column string, done []string) *ledgerStateReader {
	s := &ledgerStateReader{column: column, done: map[string]bool{}, isState: map[string]bool{}, counts: map[string]*StateCount{}}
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
	successStatus = regexp.MustCompile(`^2\d\d([.,]0+| ok| created)?$`)

	// acceptedStatus matches 202, by which a receiver says that it has not done the work yet.
	acceptedStatus = regexp.MustCompile(`(^|\D)202($|\D)`)
)

// readRowState returns whether a row is done. It counts the states of the rows of uncertain keys.
func (s *ledgerStateReader) readRowState(effect outcomefile.Effect, uncertain bool) (done bool) {
	if s.column == NoStateColumn {
		return true
	}
	s.hasRows = true
	written := s.stateOfRow(effect)
	state := normalizeLedgerState(written)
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

func (s *ledgerStateReader) isStateColumn(column string) bool {
	is, seen := s.isState[column]
	if !seen {
		is = outcomefile.SameColumn(column, s.column)
		s.isState[column] = is
	}
	return is
}

// summarizeStates is called after the last row. It fails if no row had the state column.
func (s *ledgerStateReader) summarizeStates() ([]StateCount, error) {
	if s.hasRows && !slices.Contains(slices.Collect(maps.Values(s.isState)), true) {
		return nil, s.missingColumnError()
	}
	return s.sortedCounts(), nil
}

// missingColumnError lists the columns from which the operator can choose, and suggests none.
func (s *ledgerStateReader) missingColumnError() error {
	remedy := "save the ledger with the state of each row, or give --state-column none if every row is work that took effect"
	if others := slices.Sorted(maps.Keys(s.isState)); len(others) > 0 {
		remedy = fmt.Sprintf("name the one that says whether the work took effect, and its finished states with --done; "+
			"the ledger has %.1000s", strings.Join(others, ", "))
	}
	return fmt.Errorf("--state-column: beside customer and key, there is no column %q: %s", s.column, remedy)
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
