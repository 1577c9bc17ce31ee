package reconcile

// decideVerdict returns the verdict on a record, or the reason why it has none.
func (rc *reconciler) decideVerdict(r *uncertainRecord) Row {
	row := Row{Ref: r.Ref.String(), RequestID: r.requestID, Reason: r.mismatch}
	logged := rc.byID[r.requestID]
	if logged != nil {
		row.LogLine = logged.lastLine
	}
	if r.mismatch != "" {
		return row
	}
	row.Customer, row.Key, row.Route = logged.name.customer(), logged.name.key(), logged.route.name
	found := logged.ofKey.uncertain
	switch {
	case found.records > 1:
		row.Reason = sharedCustomerAndKey
	case found.otherSuccess > 0:
		row.Reason, row.LogLine = usedAgain, found.otherSuccess
	case logged.route.borrowedKeyLine > 0:
		row.Reason, row.LogLine = borrowedKeys, logged.route.borrowedKeyLine
	case found.line > 0:
		rc.decideKeyInLedger(&row, logged)
	default:
		rc.decideKeyNotInLedger(&row, r, logged)
	}
	return row
}

// decideKeyInLedger completes the row of a key that the ledger has.
func (rc *reconciler) decideKeyInLedger(row *Row, logged *loggedRequest) {
	found := logged.ofKey.uncertain
	row.LedgerLine = found.line
	switch similar := rc.search.notInLedger[logged.name.normalized()]; {
	case found.otherRow > 0:
		row.Reason, row.LedgerLine = severalRows, found.otherRow
	case found.notDone > 0:
		row.Reason, row.LedgerLine = notDone, found.notDone
	case logged.ofKey.logLineOnOtherRoute(logged.route) > 0:
		row.Reason, row.LogLine = usedElsewhere, logged.ofKey.logLineOnOtherRoute(logged.route)
	case similar > 0:
		row.Reason, row.LogLine = nearRequest, similar
	default:
		row.Verdict, row.Response, row.Reason = "committed", found.response, inLedger
	}
}

// decideKeyNotInLedger completes the row of a key that the ledger lacks. No other function gives
// the verdict not_applied.
func (rc *reconciler) decideKeyNotInLedger(row *Row, r *uncertainRecord, logged *loggedRequest) {
	row.Reason, row.LedgerLine = rc.search.findSimilarLedgerRow(logged.name, r.ownCustomer)
	switch {
	case row.Reason != "":
	case r.Leased:
		row.Reason = leaseRuns
	case !rc.isFileSavedSinceExport(rc.Log):
		row.Reason = staleLog
	case !rc.isFileSavedSinceExport(rc.Ledger):
		row.Reason = staleLedger
	case logged.route.firstMiss > 0:
		row.Reason, row.LogLine = missesSuccesses, logged.route.firstMiss
	case !logged.route.seenBefore:
		row.Reason = noSuccessBefore
	case !logged.route.seenAfter:
		row.Reason = noSuccessAfter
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
