package apicall

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// The two requests for a batch of joined calls. A node that does not know the parameter
// refuses them, and applies nothing.
const (
	replaysFirst = "batch?joined=replays-first"
	decideAll    = "batch?joined=all"
)

const (
	itemOverhead = 130 // bytes of op, deadline and traceparent
	// How long tries go alone after a batch was refused.
	afterRefusal = time.Second
	afterOldNode = 30 * time.Second
)

// carry sends the riders that are still there as one batch, and wakes them. It returns
// those that the node has put off in order to answer the replays at once, and what the request got.
func (l *lane) carry(ctx context.Context, riders []*rider, path string) (again []*rider, a *Answer, err error) {
	now := time.Now()
	if riders = l.board(riders, now); len(riders) == 0 {
		return nil, nil, nil
	}
	r := &Request{Method: http.MethodPost, Path: l.path + path, Body: batchBody(riders), batch: true}
	if l.renewals {
		r.Op = "extend"
	}
	r.onlyClaims = !slices.ContainsFunc(riders, func(x *rider) bool { return !x.claims })
	a, err = l.s.send(ctx, l.e, r, time.Time{}, batchTimeout(riders, now))
	var results []result
	if err == nil && a.Status == http.StatusOK {
		results = resultsOf(a.Body)
	}
	if len(results) != len(riders) {
		l.failed(riders, a, err)
		return nil, a, err
	}
	a.noResult = !slices.ContainsFunc(results, func(r result) bool { return r.Status < http.StatusInternalServerError })
	answers := make([]Answer, len(riders))
	leftOut := bytes.Contains(a.Body, leftOutMark)
	fromLeader, repeats := leads(a.Header), false
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	for i, x := range riders {
		res := &results[i]
		if x.woken {
			continue
		}
		if res.Status == http.StatusTemporaryRedirect {
			x.sent = false
			if path == replaysFirst && string(res.Body) == `{"again":"joined"}` {
				again = append(again, x)
				continue
			}
			x.alone = true
		} else {
			answers[i] = Answer{Status: res.Status, Header: a.Header, Body: res.Body, Replayed: res.Replayed, Sent: a.Sent, token: a.token, batched: len(riders)}
			answers[i].repeats = repeats
			repeats = repeats || fromLeader && res.Status/100 == 2 && !x.gone
			x.answer, x.alone = &answers[i], leftOut && bytes.Contains(res.Body, leftOutMark)
			if res.Status == http.StatusServiceUnavailable && !x.until.IsZero() {
				x.answer.late = a.Header.Get("Onced-Time") >= idem.Timestamp(x.until)
			}
		}
		x.wake()
	}
	return again, a, nil
}

// batchTimeout returns the timeout of a batch: that of its most patient try. While the cluster
// decides nothing it is shorter, so that the node says why before most of the tries give up.
func batchTimeout(riders []*rider, now time.Time) time.Duration {
	longest := slices.MaxFunc(riders, func(a, b *rider) int { return a.ends.Compare(b.ends) }).ends.Sub(now)
	timeout := longest
	for _, x := range riders {
		if left := x.ends.Sub(now); x.flight.stalled && left >= longest/3 {
			timeout = min(timeout, left)
		}
	}
	return timeout
}

// leftOutMark is in an answer that lacks its response. If a response itself contains it,
// that costs one more request.
var leftOutMark = []byte(`LeftOut":true`)

// board drops the riders whose callers have left. It marks the others as sent, and gives each claim
// its own deadline.
func (l *lane) board(riders []*rider, now time.Time) []*rider {
	logNow := l.s.logTime.at(now)
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	return slices.DeleteFunc(riders, func(x *rider) bool {
		if x.woken {
			return true
		}
		x.sent = !x.gone && x.ctx.Err() == nil
		if x.sent && x.claims && !logNow.IsZero() {
			x.until = logNow.Add(x.ends.Sub(now)).Truncate(time.Millisecond)
		}
		return !x.sent
	})
}

// failed wakes the riders of a batch that has no results. If the batch was refused, one
// item, its size or the route may be the cause, so each try is sent alone.
func (l *lane) failed(riders []*rider, a *Answer, err error) {
	alone := false
	if err == nil {
		problem, _, _ := refusal(l.e, a)
		alone = a.Status/100 == 4 && a.Status != http.StatusTooManyRequests || problem.Code == idem.CodeOverloaded
		switch {
		case a.Named() && problem.Code == idem.CodeForbidden: // that concerns one namespace
		case problem.Detail == `query: unknown parameter "joined"`:
			l.e.lanes.closeFor(afterOldNode)
		default:
			l.e.lanes.closeFor(afterRefusal)
		}
	}
	l.e.lanes.mu.Lock()
	defer l.e.lanes.mu.Unlock()
	for _, x := range riders {
		switch {
		case x.woken:
			continue
		case alone:
			x.alone, x.sent = true, !a.Named()
		default:
			x.answer, x.err = a, err
		}
		x.wake()
	}
}

func batchBody(riders []*rider) []byte {
	size := 32
	for _, x := range riders {
		size += x.size()
	}
	b := append(make([]byte, 0, size), `{"operations":[`...)
	for _, x := range riders {
		b = append(append(b, `{"op":"`...), x.op...)
		if !x.until.IsZero() {
			b = idem.AppendTimestamp(append(b, `","deadline":"`...), x.until)
		}
		if x.trace != "" {
			b = append(append(b, `","traceparent":"`...), x.trace...)
		}
		// Every body is an object with at least one member.
		b = append(append(append(b, `",`...), x.body[1:]...), ',')
	}
	return append(b[:len(b)-1], "]}"...)
}

// result is the answer to one item of a batch.
type result struct {
	Status   int            `json:"status"`
	Replayed bool           `json:"replayed"`
	Body     jsontext.Value `json:"body"`
}

type listBuffer struct {
	items   [batchItems]idem.Item
	members [3 * batchItems]idem.Member
}

var listBuffers = sync.Pool{New: func() any { return new(listBuffer) }}

// resultsOf splits the answer to a batch. It returns nil if body is something else.
func resultsOf(body []byte) []result {
	if results := plainResults(body); results != nil {
		return results
	}
	var all struct {
		Results []result `json:"results"`
	}
	if json.Unmarshal(body, &all) != nil {
		return nil
	}
	return all.Results
}

// plainResults is resultsOf without reflection. It returns nil for anything unusual.
func plainResults(body []byte) []result {
	buf := listBuffers.Get().(*listBuffer)
	defer listBuffers.Put(buf)
	items, members, ok := idem.PlainList(buf.items[:0], buf.members[:0], body, "results")
	defer clear(items)
	defer clear(members)
	if !ok {
		return nil
	}
	results := make([]result, len(items))
	for i := range items {
		for _, m := range items[i].Members {
			var err error
			switch r := &results[i]; {
			case string(m.Name) == "body":
				r.Body = m.Value
			case string(m.Name) == "replayed" && string(m.Value) == "true":
				r.Replayed = true
			case string(m.Name) == "status":
				if r.Status, err = strconv.Atoi(string(m.Value)); err != nil {
					return nil
				}
			default:
				return nil
			}
		}
	}
	return results
}
