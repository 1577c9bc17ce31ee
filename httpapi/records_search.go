package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/timeouts"
)

// The bounds of one page of a search. Other listings wait while it runs.
const (
	maxScannedPerPage     = 200_000
	maxSearchedNamespaces = 200
	maxSearchPageTime     = 250 * time.Millisecond // with its pauses; it is reached on a slow disk or a busy node
)

// searchQuery is a search, and the position at which it continues.
type searchQuery struct {
	fsm.Search
	onlyNamespace          string // the namespace to search; "": all that the caller may read
	cursorNamespace, after string
	first                  bool
}

func (c *call) parseSearchQuery() (*searchQuery, *idem.Error) {
	q := &searchQuery{onlyNamespace: c.query["namespace"]}
	q.Status, q.Prefix = c.query["status"], c.query["prefix"]
	q.MostScanned, q.MostBytes = maxScannedPerPage, 2*smallOutcomeBytes
	var err *idem.Error
	if q.Text, err = normalizeSearchText(c.query["text"]); err != nil {
		return nil, err
	}
	q.SentKeyText = strings.TrimSpace(c.query["text"])
	if q.Limit, err = c.parseLimitParam(defaultPageLimit, maxPageLimit); err != nil {
		return nil, err
	}
	if err := c.checkStatusAndPrefixParams(); err != nil {
		return nil, err
	}

	if _, given := c.query["namespace"]; given {
		if err := idem.CheckNamespace(q.onlyNamespace); err != nil {
			return nil, err
		}
		if err := c.requireRole(fsm.RoleRead, q.onlyNamespace); err != nil {
			return nil, err
		}
	}

	cursor, given := c.query["cursor"]
	if !given {
		q.first, q.cursorNamespace = true, q.onlyNamespace
		return q, nil
	}
	var whole bool
	q.cursorNamespace, q.after, whole = strings.Cut(cursor, "~")
	if !whole || idem.CheckNamespace(q.cursorNamespace) != nil || !isValidKeyPrefix(q.after) ||
		q.onlyNamespace != "" && q.onlyNamespace != q.cursorNamespace {
		return nil, invalidRequestError("cursor must be the nextCursor of an earlier page")
	}
	return q, nil
}

// normalizeSearchText returns a text as records would have it. They have only printable ASCII, and a
// guard stores the other characters of a path in percent-encoding.
func normalizeSearchText(typed string) (string, *idem.Error) {
	typed = strings.TrimSpace(typed)
	if typed == "" || len(typed) > maxQueryLength {
		return "", invalidRequestError(fmt.Sprintf("text must have 1 to %d bytes, besides spaces at its ends", maxQueryLength))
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

// serveRecordSearch responds with one page of a scan for a text, without fencing tokens. Only a page
// without a nextCursor ends the search: the others may be empty.
func (c *call) serveRecordSearch() *reply {
	o, err := c.parseReadConsistency()
	if err != nil {
		return c.errorReply(err)
	}
	q, err := c.parseSearchQuery()
	if err != nil {
		return c.errorReply(err)
	}

	page := &searchPage{first: q.first}
	var missing *idem.Error
	index, at, err := c.readStateMachine(o, func(m *fsm.Machine, _ fsm.Moment) {
		if q.onlyNamespace != "" {
			_, missing = lookUpNamespace(m, q.onlyNamespace)
		}
		if q.first {
			page.total = m.RecordCountIn(func(ns string) bool {
				return c.credential.Covers(ns) && (q.onlyNamespace == "" || q.onlyNamespace == ns)
			})
		}
	})
	if err != nil {
		return c.errorReply(err)
	}
	if missing != nil {
		return c.errorReplyWithLogIndex(missing, index, at)
	}

	index, at, err = c.runListingOnStateView(fsm.ReadOptions{MinIndex: index}, func(v *fsm.View, now fsm.Moment) {
		mayReadSentKey := func(r *fsm.Record) bool {
			status, _ := recordStatusAt(r, now)
			return c.maySeeSecretsForStatus(status)
		}
		if c.maySeeSecretsForStatus(statusUncertain) {
			q.MayReadSentKey = mayReadSentKey
		}
		page.next = c.scanSearchPage(v, q, now)
		page.scanned = q.Scanned
		for _, r := range q.Found {
			view := newRecordViewWithPolicy(v, r, now, false)
			view.showSentKey = mayReadSentKey(r)
			page.records = append(page.records, view)
		}
	})
	if err != nil {
		return c.errorReply(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: page, index: index, at: at}
}

// scanSearchPage fills the page of q, and returns the cursor of the next.
func (c *call) scanSearchPage(v *fsm.View, q *searchQuery, now fsm.Moment) (cursor string) {
	throttle, end := c.newScanCPUThrottle(), time.Now().Add(timeouts.Of(maxSearchPageTime))
	q.Pause = func() bool {
		throttle()
		return c.r.Context().Err() == nil && time.Now().Before(end)
	}
	if q.cursorNamespace != "" && c.credential.Covers(q.cursorNamespace) { // anybody can write a cursor
		if after, more := q.In(v, q.cursorNamespace, q.after, now); more {
			return q.cursorNamespace + "~" + after
		}
	}
	if q.onlyNamespace != "" {
		return ""
	}
	namespaces, _ := c.listVisibleNamespaces(v, q.cursorNamespace, maxSearchedNamespaces+1)
	for i, ns := range namespaces {
		if i == maxSearchedNamespaces {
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

func (p *searchPage) writeJSON(e *jsonEncoder) {
	bounded, bytesLeft := e.bounded, e.outcomeBytesLeft
	e.bounded, e.outcomeBytesLeft = true, 0
	e.writeRaw(`{"records":`)
	p.writeRecordArray(e)
	e.uintField(`"scanned":`, uint64(p.scanned))
	if p.first {
		e.uintField(`"total":`, uint64(p.total))
	}
	e.stringFieldIfSet(`"nextCursor":`, p.next)
	e.writeRaw("}")
	e.bounded, e.outcomeBytesLeft = bounded, bytesLeft
}
