package fsm

import (
	"fmt"

	"github.com/tidwall/btree"

	"github.com/onced/onced/fsm/fsmpb"
)

// View is a frozen view of the state at one index. It can be used without the
// machine's lock, and while Apply runs, until it is released.
type View struct {
	state   Frozen
	header  *fsmpb.SnapshotHeader
	names   *btree.BTreeG[*Namespace]
	records uint64 // the part of the state hash for records and fingerprints
}

// View returns a frozen view of the present state, in constant time. The caller
// must hold the machine's write lock, and release the view once.
func (m *Machine) View() *View {
	h := &fsmpb.SnapshotHeader{
		Index: m.index, NowUs: int64(m.now), LeaseTimeUs: int64(m.lease), LastToken: m.lastToken, ClusterId: m.clusterID,
		StateHash: m.StateHash(), AuditSequence: m.audit.last,
		Level: m.level, LevelHeld: m.levelHeld,
		Generation: m.generation, RestoredFrom: m.restoredFrom, RestoredAtUs: int64(m.restoredAt),
		Encryption: m.encryption.toProto(),
	}
	h.TickIndex, h.TickHash = m.LastTick()
	return &View{m.store.engine.Freeze(), h, m.sortedNamespaces.Copy(), m.sumOfRecordHashes()}
}

// sumOfRecordHashes returns the part of the state hash for records and fingerprints: the
// total without the parts that are in memory.
func (m *Machine) sumOfRecordHashes() uint64 {
	var sum uint64
	for _, nsc := range m.namespaces {
		sum += nsc.sum
	}
	return sum
}

// Release frees what the view holds.
func (v *View) Release() { v.state.Release() }

// BackupName returns the usual file name of a backup. Sorted by name, the backups
// of a cluster are in the order of their log times.
func (v *View) BackupName() string {
	return fmt.Sprintf("%s-%s-%d.onced",
		v.header.ClusterId, Time(v.header.NowUs).Std().Format("20060102T150405Z"), v.header.Index)
}

// ClusterID returns the machine's cluster id.
func (v *View) ClusterID() string { return v.header.ClusterId }

// Index returns the log index of the view.
func (v *View) Index() uint64 { return v.header.Index }

// Moment returns the time of the last entry in the view, on both clocks.
func (v *View) Moment() Moment { return Moment{Time(v.header.NowUs), LeaseTime(v.header.LeaseTimeUs)} }

// StateHash returns the machine's state hash at that index.
func (v *View) StateHash() uint64 { return v.header.StateHash }

// ListOptions select a page of records in key order.
type ListOptions struct {
	Status string // a status as callers see it; "": any
	Prefix string // only keys that begin with it
	After  string // only keys after this one: the next of the previous page
	Limit  int    // the largest page; values below 1 mean 1
	Rest   func() // called at intervals while many records are read; may be nil
	Bytes  int    // a page ends once its responses have so many; 0: no limit
}

// Records returns a page of ns in key order. next is the After of the following
// page, or "" at the end. One call reads at most 10,000 records. So a page may have
// fewer than Limit records, or none, and still have a next. This is a method of
// View, and not of Machine, because a page can take milliseconds, for which Apply
// must not wait.
func (v *View) Records(ns string, o ListOptions, now Moment) (recs []*Record, next string) {
	namespace, ok := v.Namespace(ns)
	if !ok || namespace.Retired {
		return nil, ""
	}

	limit := max(1, o.Limit)
	visited, bytes, last := 0, 0, ""
	span := prefixSpan(appendRecordID([]byte{kindRecord}, ns, o.Prefix))
	if o.After >= o.Prefix {
		span.From = append(appendRecordID([]byte{kindRecord}, ns, o.After), 0)
	}

	v.state.Scan(span, func(id, value []byte) bool {
		if len(recs) == limit || visited == maxVisited || o.Bytes > 0 && bytes >= o.Bytes {
			next = last
			return false
		}
		if visited++; o.Rest != nil && visited%restAfter == 0 {
			o.Rest()
		}

		_, key := splitRecordID(id[1:])
		last = string(key)
		r := unpackRecord(value, ns, last)
		if o.Status != "" {
			if status, _, _ := v.ViewStatus(r, now); status != o.Status {
				return true
			}
		}

		if r.HasResponse {
			r.Response, _ = readStoredResponse(v.state, r)
			bytes += len(r.Response)
		}
		for _, pointer := range r.Redacted {
			bytes += len(pointer)
		}
		recs = append(recs, r)
		return true
	})
	return recs, next
}

// maxVisited limits the records that one call of Records reads, so that a list
// whose filter matches little also ends.
const maxVisited = 10_000

// restAfter is how many records are read between two calls of Rest: about a
// millisecond's work.
const restAfter = 500

// Namespaces returns the live namespaces after the one named, in name order, at
// most limit. next is the after of the following page, or "" at the end.
func (v *View) Namespaces(after string, limit int) (list []*Namespace, next string) {
	v.names.Ascend(&Namespace{Name: after}, func(ns *Namespace) bool {
		switch {
		case ns.Retired || ns.Name == after:
			return true
		case len(list) == limit:
			next = list[limit-1].Name
			return false
		}
		list = append(list, ns)
		return true
	})
	return list, next
}

// Namespace returns a namespace, even if it is retired.
func (m *Machine) Namespace(name string) (*Namespace, bool) {
	nsc, ok := m.namespaces[name]
	if !ok {
		return nil, false
	}
	return nsc.ns, true
}

// Namespace returns a namespace, even if it is retired.
func (v *View) Namespace(name string) (*Namespace, bool) {
	return v.names.Get(&Namespace{Name: name})
}

// Record returns the record of key, or false if the namespace or the key does not
// exist.
func (m *Machine) Record(ns, key string) (*Record, bool) {
	nsc, ok := m.namespaces[ns]
	if !ok || nsc.ns.Retired {
		return nil, false
	}
	r := m.store.readWithResponse(ns, key)
	return r, r != nil
}

// Find looks for key in the live namespaces after the one named, a limited number
// at a time. While more is true, call it again with next.
func (m *Machine) Find(after, key string, found func(*Record)) (next string, more bool) {
	visited := 0
	m.sortedNamespaces.Ascend(&Namespace{Name: after}, func(ns *Namespace) bool {
		if ns.Retired || ns.Name == after {
			return true
		}
		if visited == findStep {
			more = true
			return false
		}
		visited++
		next = ns.Name
		if r := m.store.readWithResponse(ns.Name, key); r != nil {
			found(r)
		}
		return true
	})
	return next, more
}

// findStep is how many namespaces Find searches before it lets Apply run.
const findStep = 200

// ViewStatus returns the status of r as callers see it at now: the stored status,
// uncertain, or expired. takeover reports whether a reserve would take over an
// uncertain record. verdict says whether an expired one was committed or failed.
func (m *Machine) ViewStatus(r *Record, now Moment) (status, verdict string, takeover bool) {
	return statusSeenByCallers(m, r, now)
}

// ViewStatus is like Machine.ViewStatus, with the policies of the view.
func (v *View) ViewStatus(r *Record, now Moment) (status, verdict string, takeover bool) {
	return statusSeenByCallers(v, r, now)
}

func statusSeenByCallers(in interface {
	Namespace(string) (*Namespace, bool)
}, r *Record, now Moment,
) (status, verdict string, takeover bool) {
	switch {
	case r.Status == Pending && !r.UncertainAt(now.Lease):
		return "pending", "", false
	case r.Status == Pending:
		ns, ok := in.Namespace(r.Namespace)
		return "uncertain", "", ok && !ns.Retired && !ns.Held() && canTakeOverAfterLease(r, ns) && !r.HeldAt(now.Lease)
	case isTTLOver(r, now.Time):
		return "expired", statusText(r.Status), false
	}
	return statusText(r.Status), "", false
}

// InFlight reports whether other attempts must wait for the holder of r. After a
// doubt they must wait, too, if they may take over the key when the lease ends.
func (m *Machine) InFlight(r *Record, now LeaseTime) bool {
	nsc, ok := m.namespaces[r.Namespace]
	return ok && r.HeldAt(now) && (!r.Doubted() || canTakeOverAfterLease(r, nsc.ns))
}

func statusText(s Status) string {
	switch s {
	case Committed:
		return "committed"
	case Failed:
		return "failed"
	case Released:
		return "released"
	case Cancelled:
		return "cancelled"
	}
	return "pending"
}
