package fsm

import (
	"fmt"

	"github.com/onced/onced/idem"
)

// redactResponse removes the response of an outcome and keeps the verdict. The record then
// looks as if the response had been too large to keep. From KeepByDefaultLevel on, any
// record that is not pending is also marked as erased.
func (m *Machine) redactResponse(nsc *namespaceWithCounts, c *Command) Result {
	r := m.getRecordCopy(nsc, c.Key)
	switch {
	case r == nil:
		return refuse(idem.CodeNotFound, "")
	case r.UncertainAt(m.lease):
		return refuseUncertain(r)
	case r.Status == Pending:
		return m.refuseInFlight(r)
	case r.HasResponse, len(r.Redacted) > 0 && m.Level() >= noPointersWithoutResponseLevel:
		// The pointers may be those of a response that was omitted at a lower level.
	case m.Level() >= KeepByDefaultLevel && !isErased(r):
	case Size(r) > frameMax:
		return refuse(idem.CodeUpgradeNeeded, fmt.Sprintf(
			"the record's list of redacted values can only be removed at feature level %d: "+
				"upgrade all nodes, run onced upgrade finish, and redact the key again",
			noPointersWithoutResponseLevel))
	default:
		return Result{Outcome: OutcomeRedacted, Record: r}
	}
	m.subtractFromHashAndCounts(nsc, r)
	r.Version++
	if r.HasResponse || len(r.Redacted) > 0 {
		r.HasResponse, r.ResponseOmitted = false, true
		r.Response, r.ResponseSize, r.ResponseHash, r.EncryptionKey = nil, 0, 0, 0
		r.Redacted = nil // they are parts of the response
	}
	if m.Level() >= KeepByDefaultLevel {
		markErased(r)
	}
	m.putRecord(nsc, r)
	m.addAuditEntry(c, "redact", "")
	return Result{Outcome: OutcomeRedacted, Record: r, Changed: true}
}

// markErased makes r lose its operation and its correlation id when it is kept, or now if it is.
func markErased(r *Record) {
	if r.Erased = true; r.Kept {
		*r = shrinkToKeepForever(r)
	}
}

// isErased reports whether markErased would leave r as it is.
func isErased(r *Record) bool {
	return r.Erased || r.Kept && r.CorrelationID == "" && (r.Operation == "" || r.Operation == idem.RedactedOperation)
}

// markEarlierRedactions marks the records that were redacted below KeepByDefaultLevel. Only the audit trail
// tells them from those whose response was too large, so it also bounds their number.
func (m *Machine) markEarlierRedactions() {
	m.audit.people.Scan(func(it hashedAuditEntry) bool {
		nsc, _ := m.findLiveNamespace(it.entry.Namespace)
		if it.entry.Action != "redact" || nsc == nil {
			return true
		}
		if r := m.getRecordCopy(nsc, it.entry.Key); r != nil && r.CreatedAt <= Time(it.entry.TimeUs) && !isErased(r) {
			m.subtractFromHashAndCounts(nsc, r)
			r.Version++
			markErased(r)
			m.putRecord(nsc, r)
		}
		return true
	})
}
