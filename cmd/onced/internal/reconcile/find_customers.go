package reconcile

import (
	"slices"

	"github.com/onced/onced/internal/sentkey"
)

// sameKey has the uncertain records with one sent key whose customers the log does not name. Under a
// caller rule, a row of the ledger is a record's own if its customer and key give the record's
// digest. Without a rule, the key alone decides, as it does for the guard.
type sameKey struct {
	key      string
	byDigest map[string][]*uncertainRecord     // those without a caller rule are under ""
	requests map[string][]*loggedRequestsOfKey // by customer
	others   int                               // rows of the ledger with this key that belong to no uncertain record

	// Only digests of callers in one namespace are known to stand for different requests.
	records   int
	namespace string
	mayRepeat bool
}

func unquoteKey(key string) string {
	if key == "" || key[0] != '"' {
		return key
	}
	return sentkey.Key{Sent: key}.Unquoted().Sent
}

// groupRecordsWithoutCustomer fills rc.withoutCustomer.
func (rc *reconciler) groupRecordsWithoutCustomer() {
	for _, r := range rc.records {
		if r.mismatch != "" || r.name.customer() != "" {
			continue
		}
		key := unquoteKey(r.name.key())
		r.sameKey, r.found = rc.withoutCustomer[key], &uncertainKeyFindings{records: 1}
		if r.sameKey == nil {
			r.sameKey = &sameKey{
				key: key, namespace: r.Namespace,
				byDigest: map[string][]*uncertainRecord{}, requests: map[string][]*loggedRequestsOfKey{},
			}
			rc.withoutCustomer[key] = r.sameKey
		}
		digest := ""
		if r.hasCaller() {
			digest = r.Key
		}
		r.sameKey.byDigest[digest] = append(r.sameKey.byDigest[digest], r)
	}
	if len(rc.withoutCustomer) == 0 {
		return
	}

	for _, r := range rc.records {
		if r.mismatch == "" {
			rc.withoutCustomer[unquoteKey(r.name.key())].countRecord(r)
		}
	}
	for n, requests := range rc.requestsByKey {
		if group := rc.withoutCustomer[unquoteKey(n.key())]; group != nil {
			group.requests[n.customer()] = append(group.requests[n.customer()], requests)
		}
	}
	for _, group := range rc.withoutCustomer {
		group.giveRecordsTheirRequests()
	}
}

// countRecord counts a record with the group's key, whether or not the log names its customer.
func (g *sameKey) countRecord(r *uncertainRecord) {
	if g != nil {
		g.records++
		g.mayRepeat = g.mayRepeat || !r.hasCaller() || r.Namespace != g.namespace
	}
}

// mayBeOneRequest reports whether two of the records may stand for the same request.
func (g *sameKey) mayBeOneRequest() bool { return g != nil && g.records > 1 && g.mayRepeat }

func (g *sameKey) giveRecordsTheirRequests() {
	for _, records := range g.byDigest {
		for _, r := range records {
			r.requests = slices.Clone(g.requests[""])
		}
	}
	for customer, requests := range g.requests {
		if customer == "" {
			continue
		}
		for _, r := range g.recordsOf(customer) {
			r.requests = append(r.requests, requests...)
		}
	}
}

// recordsOf returns the records that a request of a customer with the group's key leads to.
func (g *sameKey) recordsOf(customer string) (own []*uncertainRecord) {
	if g == nil {
		return nil
	}
	for _, digest := range append(sentkey.Key{Sent: g.key, Caller: customer}.NamesToSearch(), "") {
		own = append(own, g.byDigest[digest]...)
	}
	return own
}

// findUnexplainedRow returns a reason and the line of a ledger row that has the key of r, or a
// similar one, and that is not known to be another customer's. The customers may be spelt otherwise
// than the guard has them, and the row would then be the effect of r.
func (rc *reconciler) findUnexplainedRow(r *uncertainRecord) (Reason, int) {
	rows := r.search.rowsWithSoughtKey[normalizeForMatching(r.name.key())]
	for i, row := range rows {
		if i%MaxConcurrentLookups == 1 { // the first row was another customer's, so all customers may use this key
			rc.cluster.prefetchRecords(r, rows[i:min(len(rows), i+MaxConcurrentLookups)])
		}
		mayBeOwn := !r.hasCaller() || r.matchesSentKey(sentkey.Key{Sent: r.sameKey.key, Caller: row.name.customer()})
		if !mayBeOwn && (row.isUncertain || rc.cluster.findRecord(r, row.name).isCommitted()) {
			continue
		}
		if !mayBeOwn && rc.cluster.err != nil {
			return clusterUnread, row.line
		}
		if unquoteKey(row.name.key()) == r.sameKey.key {
			return matchesNoRecord, row.line
		}
		return nearMatch, row.line
	}
	return "", 0
}
