package backup

import (
	"time"

	"github.com/onced/onced/fsm"
)

// MissingHorizon returns the horizon of a namespace in the newer state, if it stands for removed keys
// that the baseline's cluster would run. Otherwise it returns 0. No list of keys carries a horizon.
// Call it after a comparison has succeeded.
func (b *Baseline) MissingHorizon(namespace string) fsm.Time {
	source, found := b.newer.Namespace(namespace)
	if !found || source.Horizon <= lastRestoreTime(b.newer) || source.Horizon <= b.coversRemovalsUpTo(source) {
		return 0
	}
	return source.Horizon
}

// LogTimeAhead returns how far the log time of the newer state is ahead of both now and the baseline, if that is over
// an hour. That cluster has then removed keys early, so no list has them. Call it after a comparison has succeeded.
func (b *Baseline) LogTimeAhead(now fsm.Time) time.Duration {
	if ahead := b.newer.Now().Sub(max(now, b.reader.Machine().Now())); ahead > time.Hour {
		return ahead
	}
	return 0
}

// coversRemovalsUpTo returns the highest horizon of source at which the baseline still refuses each
// removed UUIDv7, by its own horizon or by a record.
func (b *Baseline) coversRemovalsUpTo(source *fsm.Namespace) fsm.Time {
	m := b.reader.Machine()
	target, found := m.Namespace(source.Name)
	switch {
	case !found:
		return m.HorizonOfNewNamespace()
	case target.Retired:
		return forever
	case m.ClusterID() != b.newer.ClusterID():
		return target.Horizon
	}

	// An earlier state of the same cluster knows each key that was first seen up to its time.
	covered := max(target.Horizon, m.Now())
	if target.Held() && target.Version == source.Version {
		// A key from a fast clock raises the horizon further, but the hold has let no such key in.
		covered = max(covered, target.HeldSince.Add(target.Policy.BirthLead))
	}
	return covered
}

// lastRestoreTime returns the highest horizon that a restore or a recovery has given a namespace of m.
func lastRestoreTime(m *fsm.Machine) fsm.Time {
	last := m.HorizonOfNewNamespace()
	for _, entry := range m.Audit(0, fsm.AuditKept+fsm.AuditKeptPeople) {
		if entry.Action == "restore" { // only the audit trail has the time of a restore with --no-hold
			last = max(last, fsm.Time(entry.TimeUs))
		}
	}
	return last
}
