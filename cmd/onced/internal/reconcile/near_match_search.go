package reconcile

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// nearMatchSearch finds rows of the ledger that could be the effect of an uncertain key, although
// they do not match it exactly. Each map but truncated starts with a zero for every spelling of the
// uncertain keys, which becomes the first line that has that spelling. So a row costs the same
// however many keys resemble it.
//
// A row is a stray if the log has no request with its customer and key, or only refused ones. Any
// other row belongs to another request, so it must resemble the key closely to prevent a verdict.
// For a stray the key alone is enough, in any spelling that a database or a spreadsheet gives it.
type nearMatchSearch struct {
	names       map[customerAndKey]int // normalized customer and key: any row
	keys        map[string]int         // normalized key: any row
	notInLedger map[customerAndKey]int // normalized customer and key: a line of the log that the ledger lacks

	strays  map[string]int // each spelling of a key
	keyless map[string]int // each spelling of a customer: a stray whose key is lost
	values  map[string]int // normalized customer: a stray whose key may be a spreadsheet's value of another

	sorted    []string       // the keys that are sought
	truncated map[string]int // a stray whose key is a prefix of one of them
	longest   int            // characters in the ledger's longest key: its column may truncate there
}

func newNearMatchSearch(requestsByKey map[customerAndKey]*loggedRequestsOfKey) *nearMatchSearch {
	s := &nearMatchSearch{
		names: map[customerAndKey]int{}, keys: map[string]int{}, notInLedger: map[customerAndKey]int{},
		strays: map[string]int{}, keyless: map[string]int{"": 0}, values: map[string]int{}, truncated: map[string]int{},
	}
	for n, requests := range requestsByKey {
		if requests.uncertain == nil {
			continue
		}
		like := n.normalized()
		s.names[like], s.notInLedger[like], s.keys[like.key()] = 0, 0, 0
		s.values[like.customer()] = 0
		for _, spelling := range spellingsOfUncertainKey(n.customer()) {
			s.keyless[spelling] = 0
		}
		for _, spelling := range spellingsOfUncertainKey(n.key()) {
			s.strays[spelling] = 0
		}
		s.sorted = append(s.sorted, n.key())
	}
	slices.Sort(s.sorted)
	return s
}

func (c customerAndKey) normalized() customerAndKey {
	return newCustomerAndKey(normalizeForMatching(c.customer()), normalizeForMatching(c.key()))
}

// keepLowestLineIfSought records line for what, if that is in sought and has no lower line yet.
func keepLowestLineIfSought[K comparable](sought map[K]int, what K, line int) {
	if first, ok := sought[what]; ok && (first == 0 || line < first) {
		sought[what] = line
	}
}

// addLedgerRow compares a row of the ledger with the uncertain keys. logged says that the row is not a
// stray: the log has an accepted or uncertain request with its customer and key.
func (s *nearMatchSearch) addLedgerRow(effect outcomefile.Effect, logged bool) {
	customer, key := normalizeForMatching(effect.Customer), normalizeForMatching(effect.Key)
	keepLowestLineIfSought(s.names, newCustomerAndKey(customer, key), effect.Line)
	keepLowestLineIfSought(s.keys, key, effect.Line)
	s.longest = max(s.longest, utf8.RuneCountInString(effect.Key))
	if logged {
		return
	}

	if strings.Trim(effect.Key, `-" `) == "" || isErrorOrNullCell(effect.Key) {
		if isErrorOrNullCell(effect.Customer) {
			effect.Customer = ""
		}
		for _, spelling := range append(alternativeSpellings(effect.Customer), roundedNumberSpellings(effect.Customer)...) {
			keepLowestLineIfSought(s.keyless, spelling, effect.Line)
		}
		return
	}

	for _, spelling := range spellingsOfLedgerKey(effect.Key) {
		keepLowestLineIfSought(s.strays, spelling, effect.Line)
	}
	if line, sought := s.values[customer]; sought && line == 0 && cellValue.MatchString(effect.Key) {
		s.values[customer] = effect.Line
	}
	if i, _ := slices.BinarySearch(s.sorted, effect.Key); i < len(s.sorted) && strings.HasPrefix(s.sorted[i], effect.Key) {
		s.truncated[effect.Key] = effect.Line
	}
}

// addKeysNotInLedger records the requests of the log that resemble an uncertain key and have no row
// in the ledger. Call it after the ledger has been read.
func (s *nearMatchSearch) addKeysNotInLedger(requestsByKey map[customerAndKey]*loggedRequestsOfKey) {
	for n, requests := range requestsByKey {
		if !requests.inLedger {
			keepLowestLineIfSought(s.notInLedger, n.normalized(), requests.firstLine)
		}
	}
}

// findSimilarLedgerRow returns a reason and the line of a row that could be the effect of n, which
// the ledger lacks. The reason is empty if there is no such row.
func (s *nearMatchSearch) findSimilarLedgerRow(n customerAndKey, ownCustomer bool) (Reason, int) {
	normalized, key := n.normalized(), n.key()
	if line := s.names[normalized]; line > 0 {
		return nearMatch, line
	}
	if line := s.strays[normalized.key()]; line > 0 && line == s.keys[normalized.key()] {
		return otherCustomer, line
	}
	if line := s.keys[normalized.key()]; line > 0 && !ownCustomer {
		return otherCustomer, line
	}

	if line := lineOfAnySpelling(s.strays, spellingsOfUncertainKey(key)); line > 0 {
		return nearMatch, line
	}
	if letters := []rune(key); len(letters) > s.longest {
		if line := s.truncated[string(letters[:s.longest])]; line > 0 {
			return nearMatch, line
		}
	}

	if line := s.values[normalized.customer()]; line > 0 && evaluated.MatchString(key) {
		return nearMatch, line
	}
	if line := lineOfAnySpelling(s.keyless, append(spellingsOfUncertainKey(n.customer()), "")); line > 0 {
		return keyless, line
	}
	return "", 0
}

// lineOfAnySpelling returns the line that was recorded for one of the spellings, or 0.
func lineOfAnySpelling(sought map[string]int, spellings []string) int {
	for _, spelling := range spellings {
		if line := sought[spelling]; line > 0 {
			return line
		}
	}
	return 0
}
