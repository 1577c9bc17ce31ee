package fsm

import "github.com/onced/onced/idem"

// A commit is never refused, and its response is never dropped. So a quota can guard the disk
// only by limiting the claims whose commits are still to come.

const (
	// runningClaimsLevel is the feature level from which they are limited.
	runningClaimsLevel = 5
	// alwaysAdmitted is how many claims may run whatever the quota: one batch.
	alwaysAdmitted = 1000
	// maxAlwaysAdmittedBytes bounds the responses of those claims. It takes effect above maxResponseBytesAtLevel8.
	maxAlwaysAdmittedBytes = alwaysAdmitted * maxResponseBytesAtLevel8
)

// checkQuotaForRunningClaims refuses another claim if the namespace would exceed twice its maxBytes once
// every running claim is committed with the largest response.
func (m *Machine) checkQuotaForRunningClaims(nsc *namespaceWithCounts) (Result, bool) {
	p := &nsc.ns.Policy
	fits := func(running int64) bool {
		responses := (running + 1) * p.MaxResponseBytes
		return running < alwaysAdmitted && responses <= maxAlwaysAdmittedBytes || (nsc.bytes+responses)/2 <= p.MaxBytes
	}
	if p.MaxBytes == 0 || m.Level() < runningClaimsLevel || fits(nsc.count[Pending]) {
		return Result{}, false
	}
	if fits(nsc.count[Pending] - m.countEndedLeases(nsc)) {
		return Result{}, false
	}
	return refuse(idem.CodeOverloaded,
		"the responses of the claims that are running could exceed twice the namespace's maxBytes: "+
			"settle some first, lower maxResponseBytes, or raise maxBytes"), true
}

// countEndedLeases returns how many claims of a namespace had become uncertain before the present
// entry, and before the present second.
func (m *Machine) countEndedLeases(nsc *namespaceWithCounts) int64 {
	if nsc.endedAt != m.index {
		nsc.endedAt = m.index
		nsc.ended = m.store.claims[timeIndexID{kindPending, nsc.ns.Name}].sumBetween(0, int64(m.lease)/second)
	}
	return nsc.ended
}
