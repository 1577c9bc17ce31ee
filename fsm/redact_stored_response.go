package fsm

import (
	"fmt"

	"github.com/onced/onced/idem"
)

// redactResponse removes the response of an outcome and keeps the verdict. The record then
// looks as if the response had been too large to keep.
func (m *Machine) redactResponse(nsc *namespaceWithCounts, c *Command) Result {
	r := m.getRecordCopy(nsc, c.Key)
	switch {
	case r == nil:
		return refuse(idem.CodeNotFound, "")
	case r.UncertainAt(m.lease):
		return refuseUncertain(r)
	case r.Status == Pending:
		return m.refuseInFlight(r)
	case r.HasResponse:
	case len(r.Redacted) > 0 && m.Level() >= noPointersWithoutResponseLevel: // of a response that was omitted at a lower level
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
	r.HasResponse, r.ResponseOmitted = false, true
	r.Response, r.ResponseSize, r.ResponseHash, r.EncryptionKey = nil, 0, 0, 0
	r.Redacted = nil // they are parts of the response
	m.putRecord(nsc, r)
	m.addAuditEntry(c, "redact", "")
	return Result{Outcome: OutcomeRedacted, Record: r, Changed: true}
}
