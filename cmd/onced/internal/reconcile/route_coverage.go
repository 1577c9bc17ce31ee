package reconcile

import (
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/internal/triage"
)

// routeLedgerCoverage is the evidence that the ledger covers one route for the time of its uncertain keys.
type routeLedgerCoverage struct {
	name                                  string
	hasUncertainKeys, hasCallerRule       bool
	firstUncertainLine, lastUncertainLine int // lines of the log; 0 if it has none of those keys

	firstMiss             int // the line of a success that the ledger lacks
	seenBefore, seenAfter bool

	// sharedKeyLine is the line of a success without a customer whose key the ledger has for several. On
	// such a route, a key alone does not show that the ledger has a request.
	sharedKeyLine int

	// otherCustomerLine is the line of a success that the ledger lacks, and whose key it has under another
	// customer. If the tables number their customers differently, a row that matches may be anybody's.
	otherCustomerLine int

	// borrowedKeyLine is the line of a success whose key had already succeeded on another route, as when
	// a refund has the key of its payment. A row of the ledger then says nothing about this route.
	borrowedKeyLine int
}

func (rc *reconciler) getOrAddRouteCoverage(logged string) *routeLedgerCoverage {
	name := normalizeRoute(logged)
	r := rc.routes[name]
	if r == nil {
		r = &routeLedgerCoverage{name: strings.Clone(name)}
		rc.routes[r.name] = r
	}
	return r
}

// shortWord matches a segment that may name a route even if it has a digit: p2p, mt103.
var shortWord = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9]{0,7})?$`)

// normalizeRoute returns a logged route without its query and final slash, and with * for each id. It takes
// fewer segments for ids than triage.Pattern does, because one route must not vouch for another.
func normalizeRoute(logged string) string {
	path, _, _ := strings.Cut(logged, "?")
	path = strings.TrimSpace(path)
	if !strings.HasSuffix(path, " /") {
		path = strings.TrimSuffix(path, "/")
	}
	segments := strings.Split(path, "/")
	for i := 1; i < len(segments); i++ {
		if !shortWord.MatchString(segments[i]) {
			segments[i] = triage.Pattern("/" + segments[i])[1:]
		}
	}
	return strings.Join(segments, "/")
}

// extendUncertainLineRange widens the range of log lines that has the route's uncertain keys.
func (r *routeLedgerCoverage) extendUncertainLineRange(first, last int) {
	if r.firstUncertainLine == 0 || first < r.firstUncertainLine {
		r.firstUncertainLine = first
	}
	r.lastUncertainLine = max(r.lastUncertainLine, last)
}

// checkLedgerCoverage looks up each successful request in the ledger, and returns those that it
// lacks. It completes the evidence of each route, and marks the uncertain keys with which another
// request has succeeded.
func (rc *reconciler) checkLedgerCoverage() (misses []Miss) {
	for _, s := range rc.successes {
		if s.ofKey.ledgerCustomers > 1 && s.route.sharedKeyLine == 0 {
			s.route.sharedKeyLine = s.line
		}
	}

	for _, s := range rc.successes {
		if s.ofID == nil {
			s.ofKey.otherSuccess = s.line
			s.ofKey.successes++
		}

		r := s.route
		if s.ofKey.succeededOn == nil {
			s.ofKey.succeededOn = r
		}
		if s.ofKey.succeededOn != r && r.borrowedKeyLine == 0 {
			r.borrowedKeyLine = s.line
		}

		switch {
		case !r.hasUncertainKeys:
		case !s.isInLedger():
			misses = append(misses, Miss{s.line, s.name.customer(), s.name.key(), r.name})
			if r.firstMiss == 0 {
				r.firstMiss = s.line
			}
			if rc.isKeyOfUnloggedRow[s.name.key()] && r.otherCustomerLine == 0 {
				r.otherCustomerLine = s.line
			}
		case s.ofKey.withoutCustomer && r.sharedKeyLine > 0:
		case s.line < r.firstUncertainLine:
			r.seenBefore = true
		case s.ofKey.firstLine > r.lastUncertainLine: // a replay is later than its effect
			r.seenAfter = true
		}
	}
	return misses
}

// isInLedger reports whether the ledger has the effect of a success. Another customer's row with
// the same key is not that effect, so each success without a customer needs a row of its own.
func (s *successfulRequest) isInLedger() bool {
	switch {
	case s.ofID != nil && len(s.ofID.records) > 0:
		return slices.ContainsFunc(s.ofID.records, func(r *uncertainRecord) bool { return r.found.line > 0 })
	case s.ofKey.withoutCustomer && s.route.hasCallerRule && s.ofKey.successes > s.ofKey.ledgerCustomers:
		return false
	}
	return s.ofKey.inLedger
}
