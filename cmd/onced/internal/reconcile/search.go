package reconcile

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// search looks for rows of the ledger that could be the effect of an uncertain key, although
// they do not match it exactly. Each map has an entry for what is sought, and gets the first
// line that has it. So a row costs the same however many keys resemble it.
//
// A row is a stray if the log has no request with its customer and key, or only refused
// ones. Any other row belongs to another request, so it must resemble the key closely to cast
// doubt. For a stray the key alone is enough, in any spelling that a database or a spreadsheet
// gives it.
type search struct {
	names    map[name]int   // folded customer and key: any row
	keys     map[string]int // folded key: any row
	unbooked map[name]int   // folded customer and key: a line of the log whose intent the ledger lacks

	strays  map[string]int // each spelling of a key
	keyless map[string]int // each spelling of a customer: a stray whose key is lost
	values  map[string]int // folded customer: a stray whose key may be a spreadsheet's value of another

	sorted  []string       // the keys that are sought
	cut     map[string]int // a stray with whose key one of them begins
	longest int            // key of the ledger, in characters: the width of a column that cuts keys
}

func newSearch(intents map[name]*intent) *search {
	s := &search{
		names: map[name]int{}, keys: map[string]int{}, unbooked: map[name]int{},
		strays: map[string]int{}, keyless: map[string]int{"": 0}, values: map[string]int{}, cut: map[string]int{},
	}
	for n, in := range intents {
		if in.open == nil {
			continue
		}
		like := n.folded()
		s.names[like], s.unbooked[like], s.keys[like.key()] = 0, 0, 0
		s.values[like.customer()] = 0
		for _, spelling := range soughtSpellings(n.customer()) {
			s.keyless[spelling] = 0
		}
		for _, spelling := range soughtSpellings(n.key()) {
			s.strays[spelling] = 0
		}
		s.sorted = append(s.sorted, n.key())
	}
	slices.Sort(s.sorted)
	return s
}

func (n name) folded() name { return nameOf(fold(n.customer()), fold(n.key())) }

// note keeps the lowest line for something that is sought.
func note[K comparable](sought map[K]int, what K, line int) {
	if first, ok := sought[what]; ok && (first == 0 || line < first) {
		sought[what] = line
	}
}

// see takes a row of the ledger. logged says that it is no stray.
func (s *search) see(effect outcomefile.Effect, logged bool) {
	customer, key := fold(effect.Customer), fold(effect.Key)
	note(s.names, nameOf(customer, key), effect.Line)
	note(s.keys, key, effect.Line)
	s.longest = max(s.longest, utf8.RuneCountInString(effect.Key))
	if logged {
		return
	}
	if strings.Trim(effect.Key, `-" `) == "" || isLost(effect.Key) {
		if isLost(effect.Customer) {
			effect.Customer = ""
		}
		for _, spelling := range append(spellings(effect.Customer), numberSpellings(effect.Customer)...) {
			note(s.keyless, spelling, effect.Line)
		}
		return
	}
	for _, spelling := range straySpellings(effect.Key) {
		note(s.strays, spelling, effect.Line)
	}
	if line, sought := s.values[customer]; sought && line == 0 && cellValue.MatchString(effect.Key) {
		s.values[customer] = effect.Line
	}
	if i, _ := slices.BinarySearch(s.sorted, effect.Key); i < len(s.sorted) && strings.HasPrefix(s.sorted[i], effect.Key) {
		s.cut[effect.Key] = effect.Line
	}
}

// seeUnbooked takes the intents of the log, once the ledger has been read.
func (s *search) seeUnbooked(intents map[name]*intent) {
	for n, in := range intents {
		if !in.inLedger {
			note(s.unbooked, n.folded(), in.firstLine)
		}
	}
}

// doubt returns a row that could be the effect of n, which the ledger lacks, or no reason.
func (s *search) doubt(n name, ownCustomer bool) (Reason, int) {
	like, key := n.folded(), n.key()
	if line := s.names[like]; line > 0 {
		return nearMatch, line
	}
	if line := s.strays[like.key()]; line > 0 && line == s.keys[like.key()] {
		return otherCustomer, line
	}
	if line := s.keys[like.key()]; line > 0 && !ownCustomer {
		return otherCustomer, line
	}
	if line := lineOf(s.strays, soughtSpellings(key)); line > 0 {
		return nearMatch, line
	}
	if letters := []rune(key); len(letters) > s.longest {
		if line := s.cut[string(letters[:s.longest])]; line > 0 {
			return nearMatch, line
		}
	}
	if line := s.values[like.customer()]; line > 0 && evaluated.MatchString(key) {
		return nearMatch, line
	}
	if line := lineOf(s.keyless, append(soughtSpellings(n.customer()), "")); line > 0 {
		return keyless, line
	}
	return "", 0
}

// lineOf returns the line that was noted for one of the spellings, or 0.
func lineOf(sought map[string]int, spellings []string) int {
	for _, spelling := range spellings {
		if line := sought[spelling]; line > 0 {
			return line
		}
	}
	return 0
}
