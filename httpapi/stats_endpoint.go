package httpapi

import (
	"fmt"
	"net/http"
	rtmetrics "runtime/metrics"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// NamespaceStats counts the records of a namespace by status.
type NamespaceStats struct {
	Pending   int64 `json:"pending"`
	Uncertain int64 `json:"uncertain"`
	Committed int64 `json:"committed"`
	Failed    int64 `json:"failed"`
	Released  int64 `json:"released"`
	Cancelled int64 `json:"cancelled"`
	Expired   int64 `json:"expired"`
	Bytes     int64 `json:"bytes"`

	Redrivable    int64 `json:"redrivable,omitzero"`    // of Uncertain, those that a retry may still settle
	Takeover      int64 `json:"takeover,omitzero"`      // of Uncertain, those that the next caller takes over
	ExpiredFailed int64 `json:"expiredFailed,omitzero"` // of Expired, those that failed
	Kept          int64 `json:"kept,omitzero"`          // of Expired and Cancelled, those that are kept for ever
}

// Hold is a namespace that grants no key without a record.
type Hold struct {
	Namespace string `json:"namespace"`
	Since     string `json:"since"`
	Reason    string `json:"reason,omitzero"`
}

// statsResponse is the body of GET /v1/stats: what this node knows of itself.
type statsResponse struct {
	Namespaces   map[string]NamespaceStats `json:"namespaces"`
	Held         []Hold                    `json:"held,omitzero"`
	AppliedIndex uint64                    `json:"appliedIndex"`
	StateHash    string                    `json:"stateHash"`
	HeapBytes    uint64                    `json:"heapBytes"`
	LogBytes     int64                     `json:"logBytes"`
	StateBytes   int64                     `json:"stateBytes"`
}

// serveRecordStats counts the records in this node's own state, which may lag behind the
// leader's.
func (c *call) serveRecordStats() *reply {
	body := &statsResponse{Namespaces: map[string]NamespaceStats{}, HeapBytes: heapBytes()}
	var census *fsm.Census
	var held []*fsm.Namespace
	index, at, err := c.readStateMachine(fsm.ReadOptions{}, func(m *fsm.Machine, now fsm.Moment) {
		census, held = fsm.NewCensus(now), m.HeldNamespaces()
		body.AppliedIndex = m.Index()
		body.StateHash = fmt.Sprintf("%016x", m.StateHash())
	})
	for more := true; more && err == nil; {
		c.srv.node.ReadAhead(census.ColdReads)
		_, _, err = c.readStateMachine(fsm.ReadOptions{}, func(m *fsm.Machine, _ fsm.Moment) { more = census.Step(m) })
	}
	if err != nil {
		return c.errorReply(err)
	}

	if !c.credential.Covers(fsm.AllNamespaces) {
		census.Keep(c.credential.Covers)
	}
	for name, s := range census.Largest(fsm.NamespacesApart) {
		body.Namespaces[name] = NamespaceStats{
			Pending: s.Pending, Uncertain: s.Uncertain, Committed: s.Committed, Failed: s.Failed,
			Released: s.Released, Cancelled: s.Cancelled, Expired: s.Expired, Bytes: s.Bytes, Redrivable: s.Redrivable,
			ExpiredFailed: s.ExpiredFailed, Kept: s.Kept, Takeover: s.Takeover,
		}
	}

	for _, ns := range held {
		if c.credential.Covers(ns.Name) {
			body.Held = append(body.Held, Hold{ns.Name, idem.Timestamp(ns.HeldSince.Std()), ns.HoldReason})
		}
	}

	body.LogBytes, body.StateBytes = c.srv.node.Sizes()
	return &reply{status: http.StatusOK, outcome: "ok", body: body, index: index, at: at}
}

// heapBytes returns the bytes of live and unswept heap objects. It does not stop the
// world.
func heapBytes() uint64 {
	s := []rtmetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	rtmetrics.Read(s)
	if s[0].Value.Kind() != rtmetrics.KindUint64 {
		return 0
	}
	return s[0].Value.Uint64()
}
