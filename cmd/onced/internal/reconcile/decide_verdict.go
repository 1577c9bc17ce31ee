package reconcile

import "cmp"

// decideVerdict returns the verdict on a record, or the reason why it has none.
func (rc *reconciler) decideVerdict(r *uncertainRecord) Row {
	row := Row{Ref: r.Ref.String(), RequestID: r.requestID, Reason: r.mismatch}
	if logged := rc.byID[r.requestID]; logged != nil {
		row.LogLine = logged.lastLine
	}
	if r.mismatch != "" {
		return row
	}
	row.Customer, row.Key, row.Route = r.name.customer(), r.name.key(), r.route.name
	switch otherSuccess := r.lineOfOtherSuccess(); {
	case r.found.records > 1 || rc.withoutCustomer[unquoteKey(row.Key)].mayBeOneRequest():
		row.Reason = sharedCustomerAndKey
	case otherSuccess > 0:
		row.Reason, row.LogLine = usedAgain, otherSuccess
	case r.route.borrowedKeyLine > 0:
		row.Reason, row.LogLine = borrowedKeys, r.route.borrowedKeyLine
	case r.found.line > 0:
		rc.decideKeyInLedger(&row, r)
	default:
		rc.decideKeyNotInLedger(&row, r)
	}
	return row
}

// lineOfOtherSuccess returns the line of another request that has succeeded with the customer and
// key of r, or 0. A success without a customer is somebody else's if the ledger has a row for it.
func (r *uncertainRecord) lineOfOtherSuccess() (line int) {
	for _, requests := range r.requests {
		if !requests.withoutCustomer || !r.hasCaller() || r.sameKey.others == 0 {
			line = max(line, requests.otherSuccess)
		}
	}
	return line
}

// lineOnOtherRoute returns the line of an accepted request with the key of r on another route, or 0.
func (r *uncertainRecord) lineOnOtherRoute() (line int) {
	for _, requests := range r.requests {
		line = max(line, requests.logLineOnOtherRoute(r.route))
	}
	return line
}

// decideKeyInLedger completes the row of a key that the ledger has.
func (rc *reconciler) decideKeyInLedger(row *Row, r *uncertainRecord) {
	found := r.found
	row.LedgerLine = found.line
	switch similar := r.search.lineOfSimilarRequest(r.name); {
	case found.otherRow > 0:
		row.Reason, row.LedgerLine = severalRows, found.otherRow
	case found.notDone > 0:
		row.Reason, row.LedgerLine = notDone, found.notDone
	case r.lineOnOtherRoute() > 0:
		row.Reason, row.LogLine = usedElsewhere, r.lineOnOtherRoute()
	case similar > 0:
		row.Reason, row.LogLine = nearRequest, similar
	case r.route.otherCustomerLine > 0:
		row.Reason, row.LogLine = customersDiffer, r.route.otherCustomerLine
	case r.unlogged && !r.hasCaller(), r.sameKey != nil && r.route.sharedKeyLine > 0: // the row may match by chance
		_, reason, line := rc.confirmedSuccessesOf(r)
		row.Reason, row.LogLine = reason, cmp.Or(line, row.LogLine)
	}
	if row.Reason == "" {
		row.Verdict, row.Response, row.Reason = "committed", found.response, inLedger
	}
}

// decideKeyNotInLedger completes the row of a key that the ledger lacks. No other function gives
// the verdict not_applied.
func (rc *reconciler) decideKeyNotInLedger(row *Row, r *uncertainRecord) {
	row.Reason, row.LedgerLine = r.search.findSimilarLedgerRow(r.name, r.ownCustomer)
	if row.Reason == "" && r.sameKey != nil {
		row.Reason, row.LedgerLine = rc.findUnexplainedRow(r)
	}
	line := 0
	switch {
	case row.Reason != "":
	case r.Leased:
		row.Reason = leaseRuns
	case !rc.isFileSavedSinceExport(rc.Log):
		row.Reason = staleLog
	case !rc.isFileSavedSinceExport(rc.Ledger):
		row.Reason = staleLedger
	case r.route.firstMiss > 0:
		row.Reason, line = missesSuccesses, r.route.firstMiss
	case r.unlogged:
		row.Reason, line = rc.checkSuccessesAround(r)
	case r.route.seenBefore && r.route.seenAfter:
	case r.route.sharedKeyLine > 0 && rc.logHasTimes:
		row.Reason, line = rc.checkSuccessesAround(r)
	case r.route.sharedKeyLine > 0:
		row.Reason, line = sharedKeys, r.route.sharedKeyLine
	case !r.route.seenBefore:
		row.Reason = noSuccessBefore
	default:
		row.Reason = noSuccessAfter
	}
	row.LogLine = cmp.Or(line, row.LogLine)

	switch {
	case row.Reason != "":
	case !rc.Authoritative:
		row.Reason = notAuthoritative
	default:
		row.Verdict, row.Reason = "not_applied", notInLedger
	}
}

// isFileSavedSinceExport reports whether a table is known to have been saved with the export or after it.
func (rc *reconciler) isFileSavedSinceExport(table File) bool {
	return !rc.Export.Saved.IsZero() && !table.Saved.Before(rc.Export.Saved)
}
