package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/pace"
)

// The bounds of one page of a search. Other listings wait while it runs.
const (
	mostScanned        = 200_000
	mostSearchedSpaces = 200
	longestSearchPage  = 250 * time.Millisecond // with its rests; it is reached on a slow disk or a busy node
)

// searchQuery is a search, and the place at which it goes on.
type searchQuery struct {
	fsm.Search
	only           string // the namespace to search; "": all that the caller may read
	inSpace, after string
	first          bool
}

func (c *call) searchQuery() (*searchQuery, *idem.Error) {
	q := &searchQuery{only: c.query["namespace"]}
	q.Status, q.Prefix = c.query["status"], c.query["prefix"]
	q.MostScanned, q.MostBytes = mostScanned, 2*smallOutcome
	var err *idem.Error
	if q.Text, err = searchText(c.query["text"]); err != nil {
		return nil, err
	}
	if q.Limit, err = c.limitParam(usualPage, largestPage); err != nil {
		return nil, err
	}
	if err := c.checkRecordFilters(); err != nil {
		return nil, err
	}
	if _, given := c.query["namespace"]; given {
		if err := idem.CheckNamespace(q.only); err != nil {
			return nil, err
		}
		if err := c.need(fsm.RoleRead, q.only); err != nil {
			return nil, err
		}
	}
	cursor, given := c.query["cursor"]
	if !given {
		q.first, q.inSpace = true, q.only
		return q, nil
	}
	var whole bool
	q.inSpace, q.after, whole = strings.Cut(cursor, "~")
	if !whole || idem.CheckNamespace(q.inSpace) != nil || !keyPart(q.after) || q.only != "" && q.only != q.inSpace {
		return nil, invalid("cursor must be the nextCursor of an earlier page")
	}
	return q, nil
}

// searchText returns a text as records would have it. They have only printable ASCII, and a
// guard stores the other characters of a path in percent-encoding.
func searchText(typed string) (string, *idem.Error) {
	typed = strings.TrimSpace(typed)
	if typed == "" || len(typed) > longestQuery {
		return "", invalid(fmt.Sprintf("text must have 1 to %d bytes, besides spaces at its ends", longestQuery))
	}
	var text []byte
	for _, b := range []byte(typed) {
		if b < ' ' || b > '~' {
			text = fmt.Appendf(text, "%%%02X", b)
		} else {
			text = append(text, b)
		}
	}
	return string(text), nil
}

// serveSearch responds with one page of a scan for a text, without secrets. Only a page
// without a nextCursor ends the search: the others may be empty.
func (c *call) serveSearch() *reply {
	o, err := c.freshness()
	if err != nil {
		return c.refuse(err)
	}
	q, err := c.searchQuery()
	if err != nil {
		return c.refuse(err)
	}
	page := &searchPage{first: q.first}
	var missing *idem.Error
	index, at, err := c.read(o, func(m *fsm.Machine, _ fsm.Moment) {
		if q.only != "" {
			_, missing = namespaceError(m, q.only)
		}
		if q.first {
			page.total = m.RecordCountIn(func(ns string) bool { return c.by.Covers(ns) && (q.only == "" || q.only == ns) })
		}
	})
	if err != nil {
		return c.refuse(err)
	}
	if missing != nil {
		return c.readRefused(missing, index, at)
	}
	index, at, err = c.list(fsm.ReadOptions{MinIndex: index}, func(v *fsm.View, now fsm.Moment) {
		page.next = c.scan(v, q, now)
		page.scanned = q.Scanned
		for _, r := range q.Found {
			page.records = append(page.records, machineView(v, r, now, false))
		}
	})
	if err != nil {
		return c.refuse(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

// scan fills the page of q, and returns the cursor of the next. It takes at most a quarter of
// one processor.
func (c *call) scan(v *fsm.View, q *searchQuery, now fsm.Moment) (cursor string) {
	pacer, end := pace.Begin(pace.Quarter), time.Now().Add(longestSearchPage)
	q.Pause = func() bool {
		pacer.Rest(c.r.Context())
		return c.r.Context().Err() == nil && time.Now().Before(end)
	}
	if q.inSpace != "" && c.by.Covers(q.inSpace) { // anybody can write a cursor
		if after, more := q.In(v, q.inSpace, q.after, now); more {
			return q.inSpace + "~" + after
		}
	}
	if q.only != "" {
		return ""
	}
	spaces, _ := c.namespacesOf(v, q.inSpace, mostSearchedSpaces+1)
	for i, ns := range spaces {
		if i == mostSearchedSpaces {
			return ns.Name + "~"
		}
		if after, more := q.In(v, ns.Name, "", now); more {
			return ns.Name + "~" + after
		}
	}
	return ""
}

// searchPage is a page of a search. It leaves out large responses.
type searchPage struct {
	recordPage
	scanned int
	total   int64
	first   bool // only the first page has the total
}

func (p *searchPage) write(e *encoder) {
	bounded, room := e.bounded, e.room
	e.bounded, e.room = true, 0
	e.raw(`{"records":`)
	p.list(e)
	e.number(`"scanned":`, uint64(p.scanned))
	if p.first {
		e.number(`"total":`, uint64(p.total))
	}
	e.textIf(`"nextCursor":`, p.next)
	e.raw("}")
	e.bounded, e.room = bounded, room
}
