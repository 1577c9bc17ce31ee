package fsm

import "github.com/onced/onced/idem"

// redact removes the response of an outcome and keeps the verdict. The record then
// looks as if the response had been too large to keep.
func (m *Machine) redact(sp *namespaceState, c *Command) Result {
	r := m.get(sp, c.Key)
	switch {
	case r == nil:
		return refuse(idem.CodeNotFound, "")
	case r.UncertainAt(m.lease):
		return refuseUncertain(r)
	case r.Status == Pending:
		return m.refuseInFlight(r)
	case !r.HasResponse:
		return Result{Outcome: OutcomeRedacted, Record: r}
	}
	m.take(sp, r)
	r.Version++
	r.HasResponse, r.ResponseOmitted = false, true
	r.Response, r.ResponseSize, r.ResponseHash = nil, 0, 0
	r.Redacted = nil // they are parts of the response
	m.put(sp, r)
	m.trail(c, "redact", "")
	return Result{Outcome: OutcomeRedacted, Record: r, Changed: true}
}
