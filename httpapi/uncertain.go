package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

const (
	mostGrouped = 10_000 // records that one page looks at
	mostGroups  = 100
)

// uncertainQuery selects uncertain records.
type uncertainQuery struct {
	namespace, operation, holder string
	filter                       triage.Filter
	olderThan                    time.Duration
	after                        fsm.Place
	limit                        int
}

func (c *call) uncertainQuery() (q uncertainQuery, err *idem.Error) {
	if q.limit, err = c.limitParam(usualPage, largestPage); err != nil {
		return q, err
	}
	q.namespace, q.operation, q.holder = c.query["namespace"], c.query["operation"], c.query["holder"]
	q.filter = triage.Filter{Pattern: c.query["pattern"], Search: c.query["search"]}
	if _, given := c.query["namespace"]; given {
		if err := idem.CheckNamespace(q.namespace); err != nil {
			return q, err
		}
		if err := c.need(fsm.RoleRead, q.namespace); err != nil {
			return q, err
		}
	}
	if q.holder != "" {
		if err := c.need(fsm.RoleOperator, q.namespace); err != nil { // otherwise holder names could be guessed
			return q, err
		}
	}
	if s, given := c.query["olderThan"]; given {
		if q.olderThan, err = idem.ParseDuration("olderThan", s, 0, fsm.MaxTTL); err != nil {
			return q, err
		}
	}
	if s, given := c.query["cursor"]; given {
		parts := strings.Split(s, "~")
		since, fault := strconv.ParseInt(parts[0], 10, 64)
		if fault != nil || len(parts) != 3 {
			return q, invalid("cursor must be the nextCursor of an earlier page")
		}
		q.after = fsm.Place{Since: fsm.LeaseTime(since), Namespace: parts[1], Key: parts[2]}
	}
	return q, nil
}

func (q *uncertainQuery) wants(r *fsm.Record) bool {
	return (q.operation == "" || q.operation == r.Operation) && (q.holder == "" || q.holder == r.Holder)
}

// uncertainPage is an idem.UncertainList that encodes itself.
type uncertainPage struct {
	idem.UncertainList
	records []recordView
}

func (p *uncertainPage) write(e *encoder) {
	e.raw("{")
	e.number(`"total":`, uint64(p.Total))
	e.textIf(`"oldest":`, p.Oldest)
	e.name(`"namespaces":`)
	e.any(p.Namespaces)
	e.name(`"groups":`)
	e.any(p.Groups)
	if len(p.Patterns) > 0 {
		e.name(`"patterns":`)
		e.any(p.Patterns)
	}
	e.number(`"grouped":`, uint64(p.Grouped))
	e.name(`"records":`)
	(&recordPage{records: p.records}).list(e)
	e.textIf(`"nextCursor":`, p.NextCursor)
	if p.Redrivable > 0 {
		e.number(`"redrivable":`, uint64(p.Redrivable))
	}
	e.raw("}")
}

// serveUncertain lists the records that a person must resolve, in all namespaces that
// the caller may see.
func (c *call) serveUncertain() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	q, err := c.uncertainQuery()
	if err != nil {
		return c.refuse(err)
	}
	var in []fsm.UncertainIn
	var missing *idem.Error
	index, at, err := c.read(o, func(m *fsm.Machine, now fsm.Moment) {
		if q.namespace != "" {
			_, missing = namespaceError(m, q.namespace)
		}
		in = m.Uncertain(now.Lease, func(ns string) bool { return c.by.Covers(ns) && (q.namespace == "" || q.namespace == ns) })
	})
	if err != nil {
		return c.refuse(err)
	}
	if missing != nil {
		return c.readRefused(missing, index, at)
	}
	page := &uncertainPage{}
	index, at, err = c.list(fsm.ReadOptions{MinIndex: index}, func(v *fsm.View, now fsm.Moment) {
		page.count(v, in, now)
		c.fillUncertain(page, v, in, q, now)
	})
	if err != nil {
		return c.refuse(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

func (p *uncertainPage) count(v *fsm.View, in []fsm.UncertainIn, now fsm.Moment) {
	p.Namespaces, p.Groups = []idem.UncertainNamespace{}, []idem.UncertainGroup{}
	oldest, rest := fsm.Time(0), restThrice()
	for i, u := range in {
		if i%500 == 499 {
			rest()
		}
		if u.Count == 0 {
			continue
		}
		since := v.OldestUncertain(u, now.Lease)
		if since == 0 {
			continue // all have been settled since they were counted
		}
		p.Total += u.Count
		if oldest == 0 || since < oldest {
			oldest = since
		}
		p.Namespaces = append(p.Namespaces, idem.UncertainNamespace{Name: u.Namespace, Count: u.Count, Oldest: stamp(since)})
	}
	p.Oldest = stamp(oldest)
	slices.SortStableFunc(p.Namespaces, func(a, b idem.UncertainNamespace) int { return cmp.Compare(b.Count, a.Count) })
}

// fillUncertain collects the records of the page and, for the first page, the groups.
func (c *call) fillUncertain(p *uncertainPage, v *fsm.View, in []fsm.UncertainIn, q uncertainQuery, now fsm.Moment) {
	type cause struct{ namespace, operation, holder string }
	groups := map[cause]*idem.UncertainGroup{}
	var patterns triage.Groups
	first, visited, rest := q.after == fsm.Place{}, 0, restThrice()
	until := now.Time.Add(-q.olderThan)
	var last fsm.Place
	v.Uncertain(in, q.after, now.Lease, func(at fsm.Place, r *fsm.Record) bool {
		if visited++; visited%500 == 0 {
			rest()
		}
		full := len(p.records) == q.limit
		if full && p.NextCursor == "" || visited > mostGrouped {
			p.NextCursor = cursorAt(last)
		}
		if visited > mostGrouped || full && !first {
			return false
		}
		if !full {
			last = at
		}
		if r.UncertainSince() > until || !q.wants(r) {
			return true
		}
		view := machineView(v, r, now, false)
		view.secret = c.seesSecrets(view.status)
		view.leaseRuns = r.HeldAt(now.Lease)
		seen := view.summary()
		if !q.filter.Matches(seen) {
			return true
		}
		if !full {
			p.records = append(p.records, view)
		}
		if !first {
			return true
		}
		patterns.Add(seen)
		of := cause{seen.Namespace, seen.Operation, seen.Holder}
		g, ok := groups[of]
		if !ok {
			g = &idem.UncertainGroup{Namespace: of.namespace, Operation: of.operation, Holder: of.holder, Oldest: seen.UncertainSince}
			groups[of] = g
		}
		g.Count++
		p.Grouped++
		if view.redrivable {
			g.Redrivable++
			p.Redrivable++
		}
		return true
	})
	p.Patterns = patterns.Largest()
	for _, g := range groups {
		p.Groups = append(p.Groups, *g)
	}
	slices.SortFunc(p.Groups, func(a, b idem.UncertainGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Holder, b.Holder))
	})
	p.Groups = p.Groups[:min(len(p.Groups), mostGroups)]
}

// summary returns what filters and groups need of an uncertain record, as far as the caller
// may see it.
func (v *recordView) summary() *idem.Record {
	r := v.rec
	seen := &idem.Record{
		Namespace: r.Namespace, Key: r.Key, Operation: r.Operation, CorrelationID: r.CorrelationID,
		UncertainSince: stamp(r.UncertainSince()), Redrivable: v.redrivable,
	}
	if v.secret {
		seen.Holder, seen.SentKey = r.Holder, r.SentKey
	}
	if v.secret && r.Effect != nil {
		seen.EffectID = r.Effect.ID
	}
	return seen
}

func cursorAt(p fsm.Place) string {
	return strconv.FormatInt(int64(p.Since), 10) + "~" + p.Namespace + "~" + p.Key
}
