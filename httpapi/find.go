package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// soughtKeys returns the stored keys that a call asks for. The shared ones count only where
// guards look for a key without its caller.
func (c *call) soughtKeys() (keys, shared []string, err *idem.Error) {
	key, sent, caller := c.query["key"], c.query["sent"], c.query["caller"]
	switch {
	case sent == "" && caller == "":
		return []string{key}, nil, idem.CheckKey(key)
	case key != "" || sent == "":
		return nil, nil, invalid("give either key, or sent with or without caller")
	}
	k := sentkey.Key{Sent: sent, Caller: caller}
	if caller != "" {
		shared = k.Shared().Sought()
	}
	return k.Sought(), shared, k.Check()
}

// isShared reports whether r was made under a rule by which callers share their keys.
func isShared(m *fsm.Machine, r *fsm.Record) bool {
	ns, ok := m.Namespace(r.Namespace)
	return ok && (!sentkey.Separates(ns.Policy.Caller) || slices.ContainsFunc(ns.FormerCallers, func(f fsm.FormerCaller) bool {
		return f.Epoch == r.CallerEpoch && !sentkey.Separates(f.Caller)
	}))
}

// serveFind looks for one key in all namespaces that the caller may see.
func (c *call) serveFind() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	keys, shared, err := c.soughtKeys()
	if err != nil {
		return c.refuse(err)
	}
	page := &foundPage{}
	index, at, err := c.read(o, func(*fsm.Machine, fsm.Moment) {})
	for i, key := range slices.Concat(keys, shared) {
		for after, more := "", true; more && err == nil; {
			c.readAhead(func(m *fsm.Machine) []fsm.ColdRead { return m.ColdReadsOfFind(after, key) })
			index, at, err = c.read(fsm.ReadOptions{MinIndex: index}, func(m *fsm.Machine, now fsm.Moment) {
				after, more = m.Find(after, key, func(r *fsm.Record) {
					if !c.by.Covers(r.Namespace) || i >= len(keys) && !isShared(m, r) {
						return
					}
					if len(r.Response) > 2*smallOutcome { // it is not shown, even if it is encrypted, and there may be one in each namespace
						bare := *r
						bare.Response, r = nil, &bare
					}
					view := machineView(m, r, now, false)
					view.secret = c.seesSecretsOf(&view)
					page.records = append(page.records, view)
				})
			})
		}
	}
	if err != nil {
		return c.refuse(err)
	}
	slices.SortStableFunc(page.records, func(a, b recordView) int { return strings.Compare(a.rec.Namespace, b.rec.Namespace) })
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

// foundPage is an idem.RecordList that leaves out large responses.
type foundPage struct{ recordPage }

func (p *foundPage) write(e *encoder) {
	bounded, room := e.bounded, e.room
	e.bounded, e.room = true, 0
	p.recordPage.write(e)
	e.bounded, e.room = bounded, room
}
