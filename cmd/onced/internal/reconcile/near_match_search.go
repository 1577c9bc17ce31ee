package reconcile

import (
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// nearMatchSearch finds rows of the ledger that could be the effect of an uncertain key, although
// they do not match it exactly. Each map of lines but truncated starts with a zero for every spelling of the
// uncertain keys, which becomes the first line that has that spelling. So a row costs the same
// however many keys resemble it.
//
// A row is a stray if the log has no request with its customer and key, or only refused ones. Any
// other row belongs to another request, so it must resemble the key closely to prevent a verdict.
// For a stray the key alone is enough, in any spelling that a database or a spreadsheet gives it.
type nearMatchSearch struct {
	searchKind

	// rowsWithSoughtKey has, for each normalized key, the rows that findUnexplainedRow examines. They
	// are no strays for that key. It is empty unless anyCustomer is set.
	rowsWithSoughtKey map[string][]ledgerRow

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

// searchKind says how much the log knows about the uncertain keys of a search.
type searchKind struct {
	anyCustomer bool // it does not name their customers, so a row of any customer may be theirs
	unlogged    bool // it lacks their requests, or has them in another spelling, so every row is a stray
}

// newNearMatchSearches gives each record a search, and returns the different ones.
func (rc *reconciler) newNearMatchSearches() []*nearMatchSearch {
	searches := map[searchKind]*nearMatchSearch{}
	for _, r := range rc.records {
		if r.mismatch != "" {
			continue
		}
		kind := searchKind{anyCustomer: r.sameKey != nil, unlogged: r.unlogged}
		if searches[kind] == nil {
			searches[kind] = &nearMatchSearch{
				searchKind: kind, rowsWithSoughtKey: map[string][]ledgerRow{},
				names: map[customerAndKey]int{}, keys: map[string]int{}, notInLedger: map[customerAndKey]int{},
				strays: map[string]int{}, keyless: map[string]int{"": 0}, values: map[string]int{}, truncated: map[string]int{},
			}
		}
		r.search = searches[kind]
		r.search.addSoughtKey(r.name)
	}
	for _, s := range searches {
		slices.Sort(s.sorted)
	}
	return slices.Collect(maps.Values(searches))
}

func (s *nearMatchSearch) addSoughtKey(n customerAndKey) {
	like := n.normalized()
	if s.anyCustomer {
		s.rowsWithSoughtKey[like.key()] = nil
	} else {
		s.names[like], s.keys[like.key()] = 0, 0
	}
	s.notInLedger[like], s.values[like.customer()] = 0, 0
	for _, spelling := range spellingsOfUncertainKey(n.customer()) {
		s.keyless[spelling] = 0
	}
	for _, spelling := range spellingsOfUncertainKey(n.key()) {
		s.strays[spelling] = 0
	}
	s.sorted = append(s.sorted, n.key())
}

// comparedName returns as much of a name as the search compares.
func (s *nearMatchSearch) comparedName(n customerAndKey) customerAndKey {
	if s.anyCustomer {
		return newCustomerAndKey("", n.key())
	}
	return n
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

// addLedgerRow compares a row of the ledger with the uncertain keys.
func (s *nearMatchSearch) addLedgerRow(row ledgerRow) {
	name := s.comparedName(row.name)
	customer, key, like := name.customer(), name.key(), name.normalized()
	keepLowestLineIfSought(s.names, like, row.line)
	keepLowestLineIfSought(s.keys, like.key(), row.line)
	s.longest = max(s.longest, utf8.RuneCountInString(key))
	rows, isListed := s.rowsWithSoughtKey[like.key()]
	if isListed {
		s.rowsWithSoughtKey[like.key()] = append(rows, row)
	}
	if !s.isStray(row, like.key()) {
		return
	}

	if strings.Trim(key, `-" `) == "" || isErrorOrNullCell(key) {
		if isErrorOrNullCell(customer) {
			customer = ""
		}
		for _, spelling := range append(alternativeSpellings(customer), roundedNumberSpellings(customer)...) {
			keepLowestLineIfSought(s.keyless, spelling, row.line)
		}
		return
	}

	var ofListedKey []string
	if isListed {
		ofListedKey = spellingsOfUncertainKey(key)
	}
	for _, spelling := range spellingsOfLedgerKey(key) {
		if !slices.Contains(ofListedKey, spelling) {
			keepLowestLineIfSought(s.strays, spelling, row.line)
		}
	}
	if line, sought := s.values[like.customer()]; sought && line == 0 && cellValue.MatchString(key) {
		s.values[like.customer()] = row.line
	}
	if i, _ := slices.BinarySearch(s.sorted, key); i < len(s.sorted) && strings.HasPrefix(s.sorted[i], key) {
		s.truncated[key] = row.line
	}
}

// isStray reports whether a row is not known to belong to a request. A request without a customer
// vouches for no row with a sought key, because that request may be the uncertain one.
func (s *nearMatchSearch) isStray(row ledgerRow, normalizedKey string) bool {
	_, isSought := s.keys[normalizedKey]
	return !row.isUncertain && (s.unlogged || !row.isLogged && (!row.isKeyLogged || isSought))
}

// addKeysNotInLedger records the requests of the log that resemble an uncertain key and have no row
// in the ledger. Call it after the ledger has been read.
func (s *nearMatchSearch) addKeysNotInLedger(requestsByKey map[customerAndKey]*loggedRequestsOfKey) {
	for n, requests := range requestsByKey {
		if requests.inLedger {
			continue
		}
		if _, isSameKey := slices.BinarySearch(s.sorted, n.key()); !s.anyCustomer || !isSameKey {
			keepLowestLineIfSought(s.notInLedger, s.comparedName(n).normalized(), requests.firstLine)
		}
	}
}

// lineOfSimilarRequest returns the line of a request that resembles n, and that the ledger lacks, or 0.
func (s *nearMatchSearch) lineOfSimilarRequest(n customerAndKey) int {
	return s.notInLedger[s.comparedName(n).normalized()]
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
