package fsm

import (
	"time"

	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// forgetKeys removes the record of one key, or takes one step through a namespace and removes
// the records that were settled before a time. A step reads at most as many records as a sweep
// removes, and its result says where the next one begins. Keys within their retention stay.
func (m *Machine) forgetKeys(c *Command) Result {
	nsc, refused := m.findLiveNamespace(c.Namespace)
	switch {
	case nsc == nil:
		return refused
	case (c.Key == "") == (c.BeforeUs <= 0):
		return refuse(idem.CodeInvalidRequest, "before: give a time, or a key")
	}

	res := Result{Outcome: OutcomeDone}
	var due []string
	collect := func(r *Record) {
		if nsc.ns.CanForget(r, Time(c.BeforeUs), m.now) {
			due = append(due, r.Key)
		}
	}
	if c.Key == "" {
		res.NextKey, res.More = m.store.visitRecordsFrom(c.Namespace, c.FromKey, recordLimitOf(c), collect)
	} else if r := m.getRecordCopy(nsc, c.Key); r != nil {
		if collect(r); len(due) == 0 {
			return refuseWithRecord(idem.CodeInvalidRequest,
				"key: only a committed, failed or cancelled key whose retention has ended can be forgotten", r)
		}
	}

	var horizon Time
	for _, key := range due {
		r := m.getRecordCopy(nsc, key)
		x := newRemovalEntry(nsc.ns, r, 0)
		if r.Kept {
			x.keyBorn = latestPossibleBirth(r, m.now)
		}
		horizon = max(horizon, m.expiryHorizonAfterRemoval(nsc, key, &x))
		m.removeRecord(nsc, r)
	}
	m.raiseExpiryHorizon(nsc, horizon)

	if res.Removed, res.Changed = len(due), len(due) > 0; res.Changed {
		m.auditForget(c)
		m.store.freeSpaceOfForgottenKeys(c, due)
	}
	return res
}

// CanForget reports whether a forget at now removes r. before limits it to the keys that were settled
// earlier; 0: no limit.
func (ns *Namespace) CanForget(r *Record, before, now Time) bool {
	return canBeKeptForever(r.Status) && (before == 0 || r.SettledAt < before) && now >= ns.endOfLongerRetention(r)
}

// latestPossibleBirth returns the latest creation time that the caller can have reported for the key of a
// kept record, which has lost it. The time was at most maxBirthLead and at most the retention ahead of
// the claim, and the ttl and the retention have passed since. Without that second bound, forgetting a
// young key would refuse the keys that are created next.
func latestPossibleBirth(r *Record, now Time) Time {
	return min(r.CreatedAt.Add(maxBirthLead), now-(r.ExpiresAt-r.SettledAt))
}

// auditForgetEvery is how often the steps of one forget leave an audit entry. An entry for each step would
// displace all others.
const auditForgetEvery = time.Minute

func (m *Machine) auditForget(c *Command) {
	const action = "namespace.forget"
	if c.Key != "" {
		m.addAuditEntry(c, action, "")
		return
	}

	detail := "keys settled before " + idem.Timestamp(Time(c.BeforeUs).Std())
	audited := false
	m.audit.people.Reverse(func(it hashedAuditEntry) bool {
		e := it.entry
		recent := m.now < Time(e.TimeUs).Add(auditForgetEvery)
		audited = recent && e.Action == action && e.Detail == detail && isSameRequester(e, c)
		return recent && !audited
	})
	if !audited {
		m.addAuditEntry(c, action, detail)
	}
}

func isSameRequester(e *fsmpb.AuditEntry, c *Command) bool {
	return e.Namespace == c.Namespace && e.Credential == c.Credential && e.Actor == c.Actor && e.Reason == c.Reason
}
