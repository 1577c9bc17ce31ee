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
	maxGroupedRecords = 10_000 // records that one page scans
	maxGroups         = 100
)

// uncertainQuery selects uncertain records.
type uncertainQuery struct {
	namespace, operation, holder string
	filter                       triage.Filter
	olderThan                    time.Duration
	after                        fsm.Place
	limit                        int
}

func (c *call) parseUncertainQuery() (q uncertainQuery, err *idem.Error) {
	if q.limit, err = c.parseLimitParam(defaultPageLimit, maxPageLimit); err != nil {
		return q, err
	}

	q.namespace, q.operation, q.holder = c.query["namespace"], c.query["operation"], c.query["holder"]
	q.filter = triage.Filter{Pattern: c.query["pattern"], Search: c.query["search"]}
	if without, given := c.query["without"]; given {
		for name := range strings.SplitSeq(without, ",") {
			switch name {
			case "operation":
				q.filter.WithoutOperation = true
			case "holder":
				q.filter.WithoutHolder = true
			default:
				return q, invalidRequestError("without must be operation, holder, or both with a comma")
			}
		}
	}
	if _, given := c.query["namespace"]; given {
		if err := idem.CheckNamespace(q.namespace); err != nil {
			return q, err
		}
		if err := c.requireRole(fsm.RoleRead, q.namespace); err != nil {
			return q, err
		}
	}
	if q.holder != "" {
		if err := c.requireRole(fsm.RoleOperator, q.namespace); err != nil { // otherwise holder names could be guessed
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
			return q, invalidRequestError("cursor must be the nextCursor of an earlier page")
		}
		q.after = fsm.Place{Since: fsm.LeaseTime(since), Namespace: parts[1], Key: parts[2]}
	}
	return q, nil
}

func (q *uncertainQuery) matches(r *fsm.Record) bool {
	return (q.operation == "" || q.operation == r.Operation) && (q.holder == "" || q.holder == r.Holder)
}

// uncertainPage is an idem.UncertainList that encodes itself.
type uncertainPage struct {
	idem.UncertainList
	records []callerRecordView
}

func (p *uncertainPage) writeJSON(e *jsonEncoder) {
	e.writeRaw("{")
	e.uintField(`"total":`, uint64(p.Total))
	e.stringFieldIfSet(`"oldest":`, p.Oldest)
	e.beginField(`"namespaces":`)
	e.marshalAny(p.Namespaces)
	e.beginField(`"groups":`)
	e.marshalAny(p.Groups)
	if len(p.Patterns) > 0 {
		e.beginField(`"patterns":`)
		e.marshalAny(p.Patterns)
	}
	e.uintField(`"grouped":`, uint64(p.Grouped))
	e.beginField(`"records":`)
	(&recordPage{records: p.records}).writeRecordArray(e)
	e.stringFieldIfSet(`"nextCursor":`, p.NextCursor)
	if p.Redrivable > 0 {
		e.uintField(`"redrivable":`, uint64(p.Redrivable))
	}
	e.writeRaw("}")
}

// serveUncertainList lists the records that a person must resolve, in all namespaces that
// the caller may see.
func (c *call) serveUncertainList() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	q, err := c.parseUncertainQuery()
	if err != nil {
		return c.errorReply(err)
	}

	var in []fsm.UncertainIn
	var missing *idem.Error
	index, at, err := c.readStateMachine(o, func(m *fsm.Machine, now fsm.Moment) {
		if q.namespace != "" {
			_, missing = lookUpNamespace(m, q.namespace)
		}
		in = m.Uncertain(now.Lease, func(ns string) bool {
			return c.credential.Covers(ns) && (q.namespace == "" || q.namespace == ns)
		})
	})
	if err != nil {
		return c.errorReply(err)
	}
	if missing != nil {
		return c.errorReplyWithLogIndex(missing, index, at)
	}

	page := &uncertainPage{}
	index, at, err = c.runListingOnStateView(fsm.ReadOptions{MinIndex: index}, func(v *fsm.View, now fsm.Moment) {
		page.countByNamespace(v, in, now, c.newScanCPUThrottle())
		c.fillUncertainPage(page, v, in, q, now)
	})
	if err != nil {
		return c.errorReply(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

func (p *uncertainPage) countByNamespace(v *fsm.View, in []fsm.UncertainIn, now fsm.Moment, throttle func()) {
	p.Namespaces, p.Groups = []idem.UncertainNamespace{}, []idem.UncertainGroup{}
	var oldest fsm.Time
	for i, u := range in {
		if i%500 == 499 {
			throttle()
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
		p.Namespaces = append(p.Namespaces, idem.UncertainNamespace{
			Name: u.Namespace, Count: u.Count, Oldest: formatTimestamp(since),
		})
	}
	p.Oldest = formatTimestamp(oldest)
	slices.SortStableFunc(p.Namespaces, func(a, b idem.UncertainNamespace) int { return cmp.Compare(b.Count, a.Count) })
}

// fillUncertainPage collects the records of the page and, for the first page, the groups.
func (c *call) fillUncertainPage(p *uncertainPage, v *fsm.View, in []fsm.UncertainIn, q uncertainQuery, now fsm.Moment) {
	type cause struct{ namespace, operation, holder string }
	groups := map[cause]*idem.UncertainGroup{}
	var patterns triage.Groups
	first, visited, throttle := q.after == fsm.Place{}, 0, c.newScanCPUThrottle()
	until := now.Time.Add(-q.olderThan)

	var last fsm.Place
	v.Uncertain(in, q.after, now.Lease, func(at fsm.Place, r *fsm.Record) bool {
		if visited++; visited%500 == 0 {
			throttle()
		}

		full := len(p.records) == q.limit
		if full && p.NextCursor == "" || visited > maxGroupedRecords {
			p.NextCursor = formatUncertainCursor(last)
		}
		if visited > maxGroupedRecords || full && !first {
			return false
		}
		if !full {
			last = at
		}

		if r.UncertainSince() > until || !q.matches(r) {
			return true
		}
		view := newRecordViewWithPolicy(v, r, now, false)
		view.showSecrets = c.maySeeSecretsForStatus(view.status)
		view.leaseRuns = r.HeldAt(now.Lease)
		summary := view.summaryForTriage()
		if !q.filter.Matches(summary) {
			return true
		}
		if !full {
			p.records = append(p.records, view)
		}

		if !first {
			return true
		}
		patterns.Add(summary)
		groupKey := cause{summary.Namespace, summary.Operation, summary.Holder}
		g, ok := groups[groupKey]
		if !ok {
			g = &idem.UncertainGroup{
				Namespace: groupKey.namespace,
				Operation: groupKey.operation,
				Holder:    groupKey.holder,
				Oldest:    summary.UncertainSince,
			}
			groups[groupKey] = g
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
		return cmp.Or(
			cmp.Compare(b.Count, a.Count),
			cmp.Compare(a.Namespace, b.Namespace),
			cmp.Compare(a.Operation, b.Operation),
			cmp.Compare(a.Holder, b.Holder),
		)
	})
	p.Groups = p.Groups[:min(len(p.Groups), maxGroups)]
}

// summaryForTriage returns what filters and groups need of an uncertain record, as far as the caller
// may see it.
func (v *callerRecordView) summaryForTriage() *idem.Record {
	r := v.rec
	summary := &idem.Record{
		Namespace: r.Namespace, Key: r.Key, Operation: r.Operation, CorrelationID: r.CorrelationID,
		UncertainSince: formatTimestamp(r.UncertainSince()), Redrivable: v.redrivable,
	}
	if v.showSecrets {
		summary.Holder, summary.SentKey = r.Holder, r.SentKey
	}
	if v.showSecrets && r.Effect != nil {
		summary.EffectID = r.Effect.ID
	}
	return summary
}

func formatUncertainCursor(p fsm.Place) string {
	return strconv.FormatInt(int64(p.Since), 10) + "~" + p.Namespace + "~" + p.Key
}
