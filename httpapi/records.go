package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pace"
)

// The pages of GET .../records.
const (
	usualPage    = 100
	largestPage  = 1000
	pageBytes    = 4 << 20 // a page ends before it grows larger
	viewBytes    = 1 << 10 // approximate size of a record without its response
	longestQuery = idem.MaxKeyLength
)

var viewStatuses = map[string]bool{
	"pending": true, statusUncertain: true, "committed": true, "failed": true,
	"released": true, "cancelled": true, statusExpired: true,
}

// serveRecord answers with one record. The attemptId and the token are included if the
// caller may see them.
func (c *call) serveRecord() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	var rec *fsm.Record
	var view recordView
	var missing *idem.Error
	c.readRecordAhead()
	index, at, err := c.read(o, func(m *fsm.Machine, now fsm.Moment) {
		if _, missing = namespaceError(m, c.namespace); missing != nil {
			return
		}
		var ok bool
		if rec, ok = m.Record(c.namespace, c.key); !ok {
			missing = &idem.Error{Code: idem.CodeNotFound}
			return
		}
		view = machineView(m, rec, now, false)
		view.secret = c.seesSecretsOf(&view)
	})
	if err != nil {
		return c.refuse(err)
	}
	if missing != nil {
		return c.readRefused(missing, index, at)
	}
	rep := &reply{
		status: http.StatusOK, outcome: "ok", body: &view, key: c.key,
		etag: rec.Version, index: index, at: at,
	}
	if rec.Settled() {
		rep.expires = rec.ExpiresAt
	}
	return rep
}

// serveRecords answers with a page of records in key order, without secrets. A page may
// have fewer records than its limit and still have a nextCursor.
func (c *call) serveRecords() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	limit, err := c.limitParam(usualPage, largestPage)
	if err != nil {
		return c.refuse(err)
	}
	list := fsm.ListOptions{Status: c.query["status"], Prefix: c.query["prefix"], After: c.query["cursor"], Limit: limit}
	if err := c.checkRecordFilters(); err != nil {
		return c.refuse(err)
	}
	if _, given := c.query["cursor"]; given && (list.After == "" || !keyPart(list.After)) {
		return c.refuse(invalid("cursor must be the nextCursor of an earlier page"))
	}
	page := &recordPage{}
	waits := 0
	var missing *idem.Error
	index, at, err := c.list(o, func(v *fsm.View, now fsm.Moment) {
		if _, missing = namespaceError(v, c.namespace); missing != nil {
			return
		}
		list.Rest, list.Bytes = restThrice(), pageBytes
		records, next := v.Records(c.namespace, list, now)
		page.next = next
		// The bytes are counted before the page is encoded. Otherwise many concurrent
		// callers that read slowly could fill the memory first. If there is no room, a
		// page has one record.
		room := c.srv.unwritten.take(c.namespace, pageBytes)
		for i, r := range records {
			page.records = append(page.records, machineView(v, r, now, false))
			if waits += len(r.Response) + viewBytes; waits >= room && i < len(records)-1 {
				page.next = r.Key
				break
			}
		}
		waits = min(waits, room)
		c.srv.unwritten.give(c.namespace, room-waits)
	})
	if err != nil {
		return c.refuse(err)
	}
	if missing != nil {
		return c.readRefused(missing, index, at)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at, waits: waits}
}

// checkRecordFilters checks the parameters status and prefix.
func (c *call) checkRecordFilters() *idem.Error {
	switch status, given := c.query["status"]; {
	case given && status == "":
		return invalid("status is empty")
	case given && !viewStatuses[status]:
		return invalid("status must be pending, uncertain, committed, failed, released, cancelled or expired")
	case !keyPart(c.query["prefix"]):
		return invalid("prefix is not the beginning of a valid key")
	}
	return nil
}

// list runs f on a view of the state, as fresh as o asks. Only one listing runs at a
// time: each keeps a processor busy for milliseconds, and other calls need the rest.
func (c *call) list(o fsm.ReadOptions, f func(v *fsm.View, now fsm.Moment)) (uint64, fsm.Time, *idem.Error) {
	var now fsm.Moment
	_, _, err := c.read(o, func(_ *fsm.Machine, at fsm.Moment) { now = at })
	if err != nil {
		return 0, 0, err
	}
	ctx := c.context(0, false)
	defer ctx.end()
	release := c.srv.listers.take(ctx, c.namespace, c.srv.listing)
	if release == nil {
		return 0, 0, &idem.Error{Code: idem.CodeOverloaded, Detail: "this node is busy with other listings: retry later"}
	}
	defer release()
	v := c.srv.node.View()
	defer v.Release()
	last := v.Moment()
	now = fsm.Moment{Time: max(now.Time, last.Time), Lease: max(now.Lease, last.Lease)}
	f(v, now)
	return v.Index(), now.Time, nil
}

// restThrice returns a function that sleeps three times as long as the caller has
// worked since its last call. A long search that calls it uses at most a quarter of one
// processor, and leaves the rest to other calls.
func restThrice() func() {
	p := pace.Begin(pace.Quarter)
	return func() { p.Rest(context.Background()) }
}

// readRefused answers a read that found nothing, with the index and time that it was
// read at.
func (c *call) readRefused(err *idem.Error, index uint64, at fsm.Time) *reply {
	rep := c.refuse(err)
	rep.index, rep.at = index, at
	return rep
}

// keyPart reports whether s is empty or could be the beginning of a key.
func keyPart(s string) bool {
	return len(s) <= longestQuery && strings.TrimLeft(s, keyCharacters) == ""
}

const keyCharacters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._:-"

// recordView is a record as a caller may see it at a given log time. It encodes itself
// as an idem.Record.
type recordView struct {
	rec      *fsm.Record
	status   string
	verdict  string
	takeover bool
	over     bool // the ttl has ended: the response is not shown
	secret   bool // show the attemptId and the token

	keptForever bool
	unbound     bool // set only in reads
	redrivable  bool
	leaseRuns   bool // set only in the list of uncertain records
}

// Statuses that are derived from the time and not stored.
const (
	statusUncertain = "uncertain"
	statusExpired   = "expired"
)

var statusNames = [...]string{
	fsm.Pending: "pending", fsm.Committed: "committed", fsm.Failed: "failed",
	fsm.Released: "released", fsm.Cancelled: "cancelled",
}

// viewStatus returns the status of r as callers see it at now (docs/SEMANTICS.md,
// section 2). Statuses that depend on the current policy come from the state machine
// (machineView).
func viewStatus(r *fsm.Record, now fsm.Moment) (status, verdict string) {
	if uint(r.Status) < uint(len(statusNames)) {
		status = statusNames[r.Status]
	}
	switch {
	case r.UncertainAt(now.Lease):
		return statusUncertain, ""
	case r.Settled() && (now.Time >= r.ExpiresAt || r.Kept):
		return statusExpired, status
	}
	return status, ""
}

// viewOf returns r as of now. secret adds the attemptId and the token.
func viewOf(r *fsm.Record, now fsm.Moment, secret bool) recordView {
	v := recordView{rec: r, secret: secret, keptForever: r.Kept}
	v.status, v.verdict = viewStatus(r, now)
	v.over = v.status == statusExpired
	return v
}

// state is what a record's view needs of the state machine, or of a frozen view of it.
type state interface {
	Namespace(name string) (*fsm.Namespace, bool)
	ViewStatus(r *fsm.Record, now fsm.Moment) (status, verdict string, takeover bool)
	Redrivable(r *fsm.Record, now fsm.Moment) bool
}

// machineView is viewOf with the status under the current policy.
func machineView(m state, r *fsm.Record, now fsm.Moment, secret bool) recordView {
	v := viewOf(r, now, secret)
	v.status, v.verdict, v.takeover = m.ViewStatus(r, now)
	v.redrivable = m.Redrivable(r, now)
	v.unbound = r.Status == fsm.Released && r.Unbound
	if ns, ok := m.Namespace(r.Namespace); ok {
		v.keptForever = ns.Keeps(r)
	}
	return v
}

func (v *recordView) write(e *encoder) {
	r := v.rec
	e.raw("{")
	e.text(`"namespace":`, r.Namespace)
	e.text(`"key":`, r.Key)
	e.text(`"operation":`, r.Operation)
	e.textIf(`"requestHash":`, r.RequestDigest)
	e.text(`"status":`, v.status)
	e.textIf(`"verdict":`, v.verdict)
	e.flag(`"takeover":`, v.takeover)
	// The ttl decides how long a response is shown, not when a sweep runs.
	if r.Settled() && !v.over {
		writeOutcome(e, r)
	}
	e.textIf(`"errorCode":`, r.ErrorCode)
	if v.secret && r.Token != 0 {
		e.textIf(`"attemptId":`, r.AttemptID)
		e.token(`"token":`, r.Token)
	}
	e.number(`"attempt":`, uint64(r.Attempt))
	e.number(`"version":`, r.Version)
	e.time(`"createdAt":`, r.CreatedAt)
	e.timeIf(`"leaseExpiresAt":`, leaseEnd(r))
	e.flag(`"leaseRuns":`, v.leaseRuns)
	if v.status == statusUncertain {
		e.timeIf(`"uncertainSince":`, r.UncertainSince())
	}
	e.timeIf(`"doubtedAt":`, r.DoubtedAt)
	e.textIf(`"doubtReason":`, r.DoubtReason)
	if r.Status == fsm.Pending {
		e.text(`"ttl":`, idem.FormatDuration(r.TTL))
	} else {
		e.timeIf(`"settledAt":`, r.SettledAt)
	}
	e.timeIf(`"expiresAt":`, r.ExpiresAt)
	e.timeIf(`"retainedUntil":`, r.RetainedUntil)
	e.flag(`"keptForever":`, v.keptForever)
	e.flag(`"unbound":`, v.unbound)
	e.number(`"replays":`, r.Replays)
	e.timeIf(`"lastReplayedAt":`, r.LastReplayedAt)
	if v.secret {
		e.textIf(`"holder":`, r.Holder)
		e.textIf(`"probe":`, r.Probe)
		e.textIf(`"sentKey":`, r.SentKey)
	}
	if s := r.Resolution; s != nil {
		e.name(`"resolution":{`)
		e.text(`"actor":`, s.Actor)
		e.text(`"reason":`, s.Reason)
		e.time(`"at":`, s.At)
		e.timeIf(`"uncertainSince":`, s.UncertainSince)
		e.raw("}")
	}
	e.textIf(`"correlationId":`, r.CorrelationID)
	e.textIf(`"traceparent":`, r.Traceparent)
	writeEffect(e, r.Effect, v.secret)
	e.flag(`"redrivable":`, v.redrivable)
	e.raw("}")
}

// writeEffect writes the members of a claim with redriveFor. The id is a secret like the
// token: at the receiver it may return the outcome.
func writeEffect(e *encoder, effect *fsm.Effect, secret bool) {
	if effect == nil {
		return
	}
	if secret {
		e.textIf(`"effectId":`, effect.ID)
	}
	e.timeIf(`"redriveUntil":`, effect.Until)
	if effect.Redrives > 0 {
		e.number(`"redrives":`, uint64(effect.Redrives))
	}
}

// smallOutcome is the size that an outcome may have even if there is no room left.
const smallOutcome = 256

// writeOutcome writes the response of a settled record, or says that there was no room
// for it in this answer.
func writeOutcome(e *encoder, r *fsm.Record) {
	if isEncrypted(r) {
		plain, err := e.cipher.decrypt(r)
		if err != nil {
			writeUnreadable(e, err)
			return
		}
		r = plain
	}
	room := max(e.room, smallOutcome)
	if read := len(r.Response) > 0 || r.ResponseSize == 0; !e.bounded || read && len(r.Response) <= room {
		from := len(e.b)
		if r.HasResponse {
			e.value(`"response":`, r.Response)
		}
		e.flag(`"responseOmitted":`, r.ResponseOmitted)
		e.texts(`"redacted":`, r.Redacted)
		size := len(e.b) - from
		if !e.bounded || size <= room {
			e.room -= size
			return
		}
		e.b = e.b[:from]
	}
	e.flag(`"responseOmitted":`, r.ResponseOmitted)
	e.boolean(`"responseLeftOut":`, true)
}

// writeUnreadable stands for a response that cannot be decrypted. Released clients know only
// responseOmitted. In a batch it may be a replay, which is refused when it is asked for alone.
func writeUnreadable(e *encoder, why error) {
	if e.bounded {
		e.boolean(`"responseLeftOut":`, true)
		return
	}
	e.boolean(`"responseOmitted":`, true)
	e.text(`"responseUnreadable":`, why.Error())
}

// leaseEnd returns the end of the lease of a pending record, and 0 for any other.
func leaseEnd(r *fsm.Record) fsm.Time {
	if r.Status != fsm.Pending {
		return 0
	}
	return r.LeaseExpiresAt
}

// recordPage is one page of records in key order, an idem.RecordList.
type recordPage struct {
	records []recordView
	next    string
}

func (p *recordPage) write(e *encoder) {
	e.raw(`{"records":`)
	p.list(e)
	e.textIf(`"nextCursor":`, p.next)
	e.raw("}")
}

func (p *recordPage) list(e *encoder) {
	e.raw("[")
	for i := range p.records {
		if i > 0 {
			e.raw(",")
		}
		p.records[i].write(e)
	}
	e.raw("]")
}
