package reconcile

// decide returns the row of a record.
func (j *join) decide(r *record) Row {
	row := Row{Ref: r.Ref.String(), RequestID: r.requestID, Reason: r.untied}
	id := j.byID[r.requestID]
	if id != nil {
		row.LogLine = id.lastLine
	}
	if r.untied != "" {
		return row
	}
	row.Customer, row.Key, row.Route = id.name.customer(), id.name.key(), id.route.name
	found := id.intent.open
	switch {
	case found.records > 1:
		row.Reason = sharedIntent
	case found.otherSuccess > 0:
		row.Reason, row.LogLine = usedAgain, found.otherSuccess
	case id.route.borrows > 0:
		row.Reason, row.LogLine = borrowedKeys, id.route.borrows
	case found.line > 0:
		j.decideFound(&row, id)
	default:
		j.decideMissing(&row, r, id)
	}
	return row
}

// decideFound completes the row of a key that the ledger has.
func (j *join) decideFound(row *Row, id *requestID) {
	found := id.intent.open
	row.LedgerLine = found.line
	switch similar := j.search.unbooked[id.name.folded()]; {
	case found.otherRow > 0:
		row.Reason, row.LedgerLine = severalRows, found.otherRow
	case found.unfinished:
		row.Reason = unfinished
	case id.intent.lineOff(id.route) > 0:
		row.Reason, row.LogLine = usedElsewhere, id.intent.lineOff(id.route)
	case similar > 0:
		row.Reason, row.LogLine = nearRequest, similar
	default:
		row.Verdict, row.Response, row.Reason = "committed", found.response, inLedger
	}
}

// decideMissing completes the row of a key that the ledger lacks. It alone frees a key.
func (j *join) decideMissing(row *Row, r *record, id *requestID) {
	row.Reason, row.LedgerLine = j.search.doubt(id.name, r.ownCustomer)
	switch {
	case row.Reason != "":
	case r.Leased:
		row.Reason = leaseRuns
	case !j.isFresh(j.Log):
		row.Reason = staleLog
	case !j.isFresh(j.Ledger):
		row.Reason = staleLedger
	case id.route.firstMiss > 0:
		row.Reason, row.LogLine = missesSuccesses, id.route.firstMiss
	case !id.route.seenBefore:
		row.Reason = noSuccessBefore
	case !id.route.seenAfter:
		row.Reason = noSuccessAfter
	case !j.Authoritative:
		row.Reason = notAuthoritative
	default:
		row.Verdict, row.Reason = "not_applied", notInLedger
	}
}

// isFresh reports whether a table is known to have been saved with the export or after it.
func (j *join) isFresh(table File) bool {
	return !j.Export.Saved.IsZero() && !table.Saved.Before(j.Export.Saved)
}
