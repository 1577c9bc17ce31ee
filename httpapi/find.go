package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// soughtKeys returns the stored keys that a call asks for. The cluster does not know the
// routes of guards, so for a sent key these are all that a guard can make of it.
func (c *call) soughtKeys() ([]string, *idem.Error) {
	key, sent, caller := c.query["key"], c.query["sent"], c.query["caller"]
	switch {
	case sent == "" && caller == "":
		return []string{key}, idem.CheckKey(key)
	case key != "" || sent == "":
		return nil, invalid("give either key, or sent with or without caller")
	}
	var keys []string
	for _, form := range []string{sent, idem.Latin1(sent), sent + ":live", sent + ":test"} {
		keys = append(keys, idem.StoredKey(form, caller))
	}
	return slices.Compact(keys), idem.CheckSentKey(sent)
}

// serveFind looks for one key in all namespaces that the caller may see.
func (c *call) serveFind() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	keys, err := c.soughtKeys()
	if err != nil {
		return c.refuse(err)
	}
	page := &foundPage{}
	index, at, err := c.read(o, func(*fsm.Machine, fsm.Moment) {})
	for _, key := range keys {
		for after, more := "", true; more && err == nil; {
			index, at, err = c.read(fsm.ReadOptions{MinIndex: index}, func(m *fsm.Machine, now fsm.Moment) {
				after, more = m.Find(after, key, func(r *fsm.Record) {
					if !c.by.Covers(r.Namespace) {
						return
					}
					if len(r.Response) > smallOutcome { // it is not shown, and there may be one in each namespace
						bare := *r
						bare.Response, r = nil, &bare
					}
					view := machineView(m, r, now, false)
					view.secret = c.seesSecrets(view.status)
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
