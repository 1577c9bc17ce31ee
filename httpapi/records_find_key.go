package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// storedKeysFromQuery returns the stored keys that a call asks for. The shared keys are those without
// a caller, and count only in namespaces where guards also use such keys.
func (c *call) storedKeysFromQuery() (keys, shared []string, err *idem.Error) {
	key, sent, caller := c.query["key"], c.query["sent"], c.query["caller"]
	switch {
	case sent == "" && caller == "":
		return []string{key}, nil, idem.CheckKey(key)
	case key != "" || sent == "":
		return nil, nil, invalidRequestError("give either key, or sent with or without caller")
	}
	k := sentkey.Key{Sent: sent, Caller: caller}
	if caller != "" {
		shared = k.WithoutCaller().NamesToSearch()
	}
	return k.NamesToSearch(), shared, k.Check()
}

// isKeySharedByCallers reports whether r was made under a rule by which callers share their keys.
func isKeySharedByCallers(m *fsm.Machine, r *fsm.Record) bool {
	ns, ok := m.Namespace(r.Namespace)
	return ok && (!sentkey.SeparatesCallers(ns.Policy.Caller) ||
		slices.ContainsFunc(ns.FormerCallers, func(f fsm.FormerCaller) bool {
			return f.Epoch == r.CallerEpoch && !sentkey.SeparatesCallers(f.Caller)
		}))
}

// serveFindKeyAcrossNamespaces looks for one key in all namespaces that the caller may see.
func (c *call) serveFindKeyAcrossNamespaces() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	keys, shared, err := c.storedKeysFromQuery()
	if err != nil {
		return c.errorReply(err)
	}

	page := &findKeyResponse{}
	index, at, err := c.readStateMachine(o, func(*fsm.Machine, fsm.Moment) {})
	for i, key := range slices.Concat(keys, shared) {
		for after, more := "", true; more && err == nil; {
			c.srv.node.ReadAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfFind(after, key) })
			index, at, err = c.readStateMachine(fsm.ReadOptions{MinIndex: index}, func(m *fsm.Machine, now fsm.Moment) {
				after, more = m.Find(after, key, func(r *fsm.Record) {
					if !c.credential.Covers(r.Namespace) || i >= len(keys) && !isKeySharedByCallers(m, r) {
						return
					}
					// A large response is not shown, even if it is encrypted, and there may be one in each namespace.
					if len(r.Response) > 2*smallOutcomeBytes {
						bare := *r
						bare.Response, r = nil, &bare
					}
					view := newRecordViewWithPolicy(m, r, now, false)
					view.showSecrets = c.maySeeRecordSecrets(&view)
					page.records = append(page.records, view)
				})
			})
		}
	}
	if err != nil {
		return c.errorReply(err)
	}

	slices.SortStableFunc(page.records, func(a, b callerRecordView) int {
		return strings.Compare(a.rec.Namespace, b.rec.Namespace)
	})
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

// findKeyResponse is an idem.RecordList that leaves out large responses.
type findKeyResponse struct{ recordPage }

func (r *findKeyResponse) writeJSON(e *jsonEncoder) {
	bounded, bytesLeft := e.bounded, e.outcomeBytesLeft
	e.bounded, e.outcomeBytesLeft = true, 0
	r.recordPage.writeJSON(e)
	e.bounded, e.outcomeBytesLeft = bounded, bytesLeft
}
