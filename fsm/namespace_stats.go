package fsm

import (
	"cmp"
	"maps"
	"slices"
)

// NamespaceStats counts the records of a namespace by the status that callers see.
type NamespaceStats struct {
	Records   int64 // all of them
	Bytes     int64 // as counted towards maxBytes
	Pending   int64 // the lease has not ended
	Uncertain int64 // pending, but the lease has ended
	Committed int64 // the ttl has not ended
	Failed    int64 // the ttl has not ended
	Released  int64
	Cancelled int64
	Expired   int64 // committed or failed, and the ttl has ended; exact to the minute

	ExpiredFailed int64 // of Expired, those that failed
	Kept          int64 // of Expired and Cancelled, those that are kept for ever

	// Of the uncertain claims with redriveFor, those that a retry may still settle, and
	// those that it may not. Only the oldest claims are looked at: see maxRedriveClaimsRead.
	Redrivable, NotRedrivable int64

	// Takeover counts the uncertain claims that the next caller takes over. Only the oldest claims are looked
	// at. The later ones count if the last of those does, because they were granted under the same policy.
	Takeover int64

	// OldestUncertain is the time since when the oldest uncertain claim has waited
	// for a person; 0: there is none.
	OldestUncertain Time
}

// Census counts the records of every live namespace in steps, so that Apply never
// waits long, however many namespaces there are. Records that change between two
// steps are counted as they are at one of them.
type Census struct {
	now     Moment
	after   string
	counted map[string]NamespaceStats
	read    int // records that the present step has read
}

// censusStep is how many namespaces a step counts.
const censusStep = 100

// NewCensus starts a count with the statuses at now.
func NewCensus(now Moment) *Census {
	return &Census{now: now, counted: map[string]NamespaceStats{}}
}

// Step continues the count. The caller must hold the read lock, and call Step again
// while more is true.
func (c *Census) Step(m *Machine) (more bool) {
	visited := 0
	c.read = 0
	m.sortedNamespaces.Ascend(&Namespace{Name: c.after}, func(ns *Namespace) bool {
		if visited == censusStep || visited > 1 && c.read >= maxRedriveClaimsRead { // the first is the last of the step before
			more = true
			return false
		}
		visited++
		c.after = ns.Name
		if !ns.Retired {
			c.counted[ns.Name] = c.countNamespaceRecords(m, m.namespaces[ns.Name])
		}
		return true
	})
	return more
}

// Keep drops the namespaces for which wanted returns false.
func (c *Census) Keep(wanted func(name string) bool) {
	maps.DeleteFunc(c.counted, func(name string, _ NamespaceStats) bool { return !wanted(name) })
}

func (c *Census) countNamespaceRecords(m *Machine, nsc *namespaceWithCounts) NamespaceStats {
	st := NamespaceStats{
		Records: nsc.records, Bytes: nsc.bytes, Committed: nsc.count[Committed], Failed: nsc.count[Failed],
		Released: nsc.count[Released], Cancelled: nsc.count[Cancelled],
	}
	expired := nsc.expiries.countExpiredBy(c.now.Time)
	st.Committed -= expired.committed
	st.Failed -= expired.failed
	st.Expired = expired.committed + expired.failed
	st.ExpiredFailed, st.Kept = expired.failed, nsc.count[keptCount]
	if pending := nsc.count[Pending]; pending > 0 {
		m.countClaimsUnderLease(nsc, c.now.Lease, &st)
		st.Uncertain = pending - st.Pending
		c.findOldestAndCountRedrivable(m, nsc.ns, &st)
	}
	return st
}

// Apply waits while a census reads records. So in each namespace it stops after so
// many uncertain claims with redriveFor, or so many without. The rest counts as
// needing a person.
const (
	maxRedriveClaimsRead = 1000
	maxOtherClaimsRead   = 100
)

// findOldestAndCountRedrivable finds the oldest claim that waits for a person, and counts those
// that wait for a retry.
func (c *Census) findOldestAndCountRedrivable(m *Machine, ns *Namespace, st *NamespaceStats) {
	others, readBefore := 0, c.read
	m.store.engine.Scan(m.store.spanFromFirstLiveClaim(timeIndexID{kindPending, ns.Name}), func(indexKey, _ []byte) bool {
		_, from, key := splitTimeIndexKey(indexKey)
		if LeaseTime(from) > c.now.Lease {
			return false
		}
		c.read++
		r := m.store.readWithResponse(ns.Name, string(key))
		enough := st.Redrivable+st.NotRedrivable == maxRedriveClaimsRead
		switch {
		case r.Effect == nil:
			others++
		case !enough && m.Redrivable(r, c.now):
			st.Redrivable++
			return true
		default:
			st.NotRedrivable++
		}
		if st.OldestUncertain == 0 && !canTakeOverAfterLease(r, ns) {
			st.OldestUncertain = r.UncertainSince()
		}
		goOn := !enough && others < maxOtherClaimsRead
		if canTakeOverAfterLease(r, ns) && !ns.Held() {
			st.Takeover++
			if !goOn {
				st.Takeover += st.Uncertain - int64(c.read-readBefore)
			}
		}
		return goOn
	})
}

// countClaimsUnderLease counts the claims that somebody may be working on.
func (m *Machine) countClaimsUnderLease(nsc *namespaceWithCounts, now LeaseTime, st *NamespaceStats) {
	o := timeIndexID{kindPending, nsc.ns.Name}
	present := int64(now) / second
	for in, n := range m.store.claims[o] {
		if in > present {
			st.Pending += n
		}
	}
	m.store.engine.Scan(Span{o.keyAtTime(int64(now) + 1), o.keyAtTime((present + 1) * second)}, func(_, _ []byte) bool {
		st.Pending++
		return true
	})
}

// Lapsed reports the claims that became uncertain between two times, which must be
// whole seconds of lease time, and still are. It calls visit for each namespace, in
// name order, with their number n and the first records. Over all namespaces, it
// passes no more than some records. Namespaces where the next caller takes over are
// left out: nobody has to settle anything there.
func (m *Machine) Lapsed(from, to LeaseTime, some int, visit func(namespace string, n int64, first []*Record)) {
	lapsed := m.countNewlyUncertain(from, to)
	for _, name := range slices.Sorted(maps.Keys(lapsed)) {
		var first []*Record
		o := timeIndexID{kindPending, name}
		m.store.engine.Scan(Span{o.keyAtTime(int64(from)), o.keyAtTime(int64(to))}, func(indexKey, _ []byte) bool {
			if some == 0 {
				return false
			}
			some--
			_, _, key := splitTimeIndexKey(indexKey)
			first = append(first, m.store.readWithResponse(name, string(key)))
			return true
		})
		visit(name, lapsed[name], first)
	}
}

// AnyLapsed reports whether Lapsed would find claims.
func (m *Machine) AnyLapsed(from, to LeaseTime) bool { return len(m.countNewlyUncertain(from, to)) > 0 }

func (m *Machine) countNewlyUncertain(from, to LeaseTime) map[string]int64 {
	n := m.store.countNewlyUncertain(from, to)
	maps.DeleteFunc(n, func(name string, _ int64) bool { return m.namespaces[name].ns.Policy.RerunOnLeaseExpiry })
	return n
}

// NamespacesApart is how many namespaces have metrics of their own.
const NamespacesApart = 1000

// OtherNamespaces is the name under which Largest counts the remaining namespaces.
// No namespace can have this name.
const OtherNamespaces = "_other"

// Largest returns the counts of the n namespaces with the most records, and the sum
// of the others under OtherNamespaces, if there are any.
func (c *Census) Largest(n int) map[string]NamespaceStats {
	if len(c.counted) <= n {
		return c.counted
	}

	type one struct {
		name string
		NamespaceStats
	}
	order := make([]one, 0, len(c.counted))
	for name, st := range c.counted {
		order = append(order, one{name, st})
	}
	slices.SortFunc(order, func(a, b one) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.name, b.name))
	})

	out := make(map[string]NamespaceStats, n+1)
	for _, o := range order[:n] {
		out[o.name] = o.NamespaceStats
	}
	var rest NamespaceStats
	for _, o := range order[n:] {
		rest.add(o.NamespaceStats)
	}
	out[OtherNamespaces] = rest
	return out
}

func (s *NamespaceStats) add(o NamespaceStats) {
	s.Records += o.Records
	s.Bytes += o.Bytes
	s.Pending += o.Pending
	s.Uncertain += o.Uncertain
	s.Committed += o.Committed
	s.Failed += o.Failed
	s.Released += o.Released
	s.Cancelled += o.Cancelled
	s.Expired += o.Expired
	s.ExpiredFailed += o.ExpiredFailed
	s.Kept += o.Kept
	s.Redrivable += o.Redrivable
	s.NotRedrivable += o.NotRedrivable
	s.Takeover += o.Takeover
	if s.OldestUncertain == 0 || o.OldestUncertain != 0 && o.OldestUncertain < s.OldestUncertain {
		s.OldestUncertain = o.OldestUncertain
	}
}
