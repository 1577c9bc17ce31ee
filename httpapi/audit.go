package httpapi

import (
	"net/http"
	"strconv"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// auditEntry says who released, resolved, cancelled or configured what.
type auditEntry struct {
	Sequence      uint64 `json:"sequence"`
	Time          string `json:"time"`
	Index         uint64 `json:"index"`
	Action        string `json:"action"`
	Namespace     string `json:"namespace,omitempty"`
	Key           string `json:"key,omitempty"`
	Actor         string `json:"actor,omitempty"`      // the person that the caller names
	Credential    string `json:"credential,omitempty"` // the credential that made the call
	Reason        string `json:"reason,omitempty"`
	Detail        string `json:"detail,omitempty"`
	CorrelationID string `json:"correlationId,omitempty"`
}

type auditPage struct {
	Entries    []auditEntry `json:"entries"`
	NextCursor string       `json:"nextCursor,omitempty"`
	ClusterID  string       `json:"clusterId,omitempty"` // a restored cluster has another, and uses sequence numbers again
}

// serveAudit responds with a page of the audit trail, oldest first unless order is newest. A cursor
// is the sequence of the last entry seen, so that a caller can follow the trail.
func (c *call) serveAudit() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	limit, err := c.parseLimitParam(defaultPageLimit, maxPageLimit)
	if err != nil {
		return c.errorReply(err)
	}

	var from uint64
	if s, ok := c.query["cursor"]; ok {
		n, fault := strconv.ParseUint(s, 10, 64)
		if fault != nil {
			return c.errorReply(invalidRequestError("cursor must be the nextCursor of an earlier page"))
		}
		from = n
	}

	read := (*fsm.Machine).Audit
	switch order, given := c.query["order"]; {
	case order == "newest":
		read = (*fsm.Machine).AuditBefore
	case given && order != "oldest":
		return c.errorReply(invalidRequestError("order must be oldest or newest"))
	}

	page := &auditPage{}
	readPage := func(m *fsm.Machine, from uint64, limit int) []*fsmpb.AuditEntry {
		page.ClusterID = m.ClusterID()
		return read(m, from, limit)
	}
	entries, more, index, at, err := c.readAuditEntries(o, from, limit, c.auditFilter(), readPage)
	if err != nil {
		return c.errorReply(err)
	}

	page.Entries = make([]auditEntry, len(entries))
	for i, e := range entries {
		page.Entries[i] = auditEntry{
			Sequence: e.GetSequence(), Time: formatTimestamp(fsm.Time(e.GetTimeUs())), Index: e.GetIndex(),
			Action: e.GetAction(), Namespace: e.GetNamespace(), Key: e.GetKey(),
			Actor: e.GetActor(), Credential: e.GetCredential(),
			Reason: e.GetReason(), Detail: e.GetDetail(), CorrelationID: e.GetCorrelationId(),
		}
	}
	if more {
		page.NextCursor = strconv.FormatUint(entries[len(entries)-1].GetSequence(), 10)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

// auditFilter returns a filter for the entries that the query parameters ask for.
func (c *call) auditFilter() func(*fsmpb.AuditEntry) bool {
	is := func(name, value string) bool {
		wanted, given := c.query[name]
		return !given || wanted == value
	}
	return func(e *fsmpb.AuditEntry) bool {
		return is("namespace", e.Namespace) && is("key", e.Key) && is("action", e.Action)
	}
}

// readAuditBefore returns at most limit entries that the caller wants and may see, newest
// first, and whether there are more.
func (c *call) readAuditBefore(
	o fsm.ReadOptions, before uint64, limit int, want func(*fsmpb.AuditEntry) bool,
) ([]*fsmpb.AuditEntry, bool, uint64, fsm.Time, *idem.Error) {
	return c.readAuditEntries(o, before, limit, want, (*fsm.Machine).AuditBefore)
}

// readAuditEntries returns the entries that the caller wants and may see. It reads the trail one
// page at a time, so that Apply never waits for a scan of the whole trail.
func (c *call) readAuditEntries(o fsm.ReadOptions, from uint64, limit int, want func(*fsmpb.AuditEntry) bool,
	read func(m *fsm.Machine, from uint64, limit int) []*fsmpb.AuditEntry,
) (seen []*fsmpb.AuditEntry, more bool, index uint64, at fsm.Time, err *idem.Error) {
	for {
		var page []*fsmpb.AuditEntry
		index, at, err = c.readStateMachine(o, func(m *fsm.Machine, _ fsm.Moment) { page = read(m, from, maxPageLimit) })
		if err != nil {
			return nil, false, 0, 0, err
		}
		for _, e := range page {
			from = e.Sequence
			if !c.credential.Covers(e.Namespace) || !want(e) {
				continue
			}
			if len(seen) == limit {
				return seen, true, index, at, nil
			}
			seen = append(seen, e)
		}
		if len(page) < maxPageLimit {
			return seen, false, index, at, nil
		}
		o = fsm.ReadOptions{MinIndex: index}
	}
}
