package reconcile

import (
	"cmp"

	"github.com/onced/onced/internal/sentkey"
)

// matchRecordsToRequests gives each record its route and its key, and its customer if the log names
// one. It marks them as ones to find in the ledger.
func (rc *reconciler) matchRecordsToRequests() {
	for _, r := range rc.records {
		logged := rc.byID[r.requestID]
		switch {
		case r.hasEffectID:
			r.mismatch = hasEffectID
		case logged == nil || logged.ofKey == nil:
			r.mismatch = rc.matchUnloggedRecord(r)
		default:
			r.mismatch = r.matchLoggedRequest(logged)
		}
		if r.mismatch == "" {
			r.route.hasUncertainKeys, r.route.hasCallerRule = true, r.route.hasCallerRule || r.hasCaller()
		}
	}
	rc.groupRecordsWithoutCustomer()
}

// matchLoggedRequest returns why r does not belong to the logged request with its id, or "" if it does.
// The id alone is not enough: a wrapped call, or a guard behind the service, inherits the id of the
// request that leads to it, and may even use the same key.
func (r *uncertainRecord) matchLoggedRequest(logged *loggedRequest) Reason {
	switch {
	case logged.shared:
		return sharedID
	case !operationMatchesRoute(r.operation, logged.route.name):
		return notARequest
	}

	sent := sentkey.Key{Sent: logged.name.key(), Caller: logged.name.customer()}
	switch {
	case sent.Caller != "" && r.matchesSentKey(sent):
		r.ownCustomer = true
	case r.matchesSentKey(sent.WithoutCaller()):
	case r.hasCaller() && sent.Caller == "" && r.sentKey == "":
		return noSentKey
	case !r.hasCaller() || r.sentKey != sent.Sent && r.sentKey != sent.Unquoted().Sent:
		return otherKey
	}

	r.name, r.route = logged.name, logged.route
	r.route.extendUncertainLineRange(logged.ofKey.firstLine, logged.lastLine)
	logged.records = append(logged.records, r)
	if sent.Caller != "" {
		if logged.ofKey.uncertain == nil {
			logged.ofKey.uncertain = &uncertainKeyFindings{}
		}
		r.found, r.requests = logged.ofKey.uncertain, []*loggedRequestsOfKey{logged.ofKey}
		r.found.records++
	}
	return ""
}

// matchUnloggedRecord takes the key and the route of a record from the export. It returns why it
// cannot, or "".
func (rc *reconciler) matchUnloggedRecord(r *uncertainRecord) Reason {
	key := r.Key
	if sentkey.IsDigest(key) {
		key = r.sentKey
	}
	switch {
	case !rc.logHasTimes:
		return notInLog
	case key == "":
		return noSentKey
	case !r.hasCaller() && !r.matchesSentKey(sentkey.Key{Sent: key}):
		return changedExport
	}

	route := rc.findRouteOfOperation(r.operation)
	if route == nil {
		return routeNotInLog
	}
	r.name, r.route, r.unlogged = newCustomerAndKey("", key), route, true
	return ""
}

// findRouteOfOperation returns the route of the log that has requests with an operation, or nil if
// none or several may have them.
func (rc *reconciler) findRouteOfOperation(operation string) *routeLedgerCoverage {
	name := normalizeRoute(operation)
	route, known := rc.routeOfOperation[name]
	if known || operation == "" || hasDigestForPath(operation) {
		return route
	}

	var matching []*routeLedgerCoverage
	for _, logged := range rc.routes {
		if operationMatchesRoute(operation, logged.name) {
			matching = append(matching, logged)
		}
	}
	if len(matching) == 1 {
		route = matching[0]
	}
	rc.routeOfOperation[name] = cmp.Or(rc.routes[name], route)
	return rc.routeOfOperation[name]
}
