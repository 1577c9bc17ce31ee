package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/httpapi/console"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/triage"
)

// fakeNode answers the console's calls like a node, from lists in memory. It can be in
// states that are difficult to reach with a real cluster.
type fakeNode struct {
	mu         sync.Mutex
	cluster    idem.ClusterStatus
	tokens     map[string]idem.Identity // nil: no credentials
	records    []*record                // in the order of their creation
	policies   map[string]idem.Policy
	audit      []auditEntry // oldest first
	events     []idem.Event // oldest first
	activity   map[string]*idem.NamespaceActivity
	held       []map[string]string // as in /v1/stats
	eventAdded chan struct{}       // closed at the next event
}

// record is a key with its history.
type record struct {
	idem.Record
	history []idem.StoryEvent // oldest first
}

type auditEntry struct {
	Sequence   int    `json:"sequence"`
	Time       string `json:"time"`
	Action     string `json:"action"`
	Namespace  string `json:"namespace,omitempty"`
	Key        string `json:"key,omitempty"`
	Actor      string `json:"actor,omitempty"`
	Credential string `json:"credential,omitempty"`
	Reason     string `json:"reason,omitempty"`
}

// refusal is the error of a refused call.
type refusal struct {
	status int
	code   idem.Code
	detail string
}

func formatTimestamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// handler serves the console and the part of the API that it uses.
func (f *fakeNode) handler() http.Handler {
	mux := http.NewServeMux()
	page := console.Handler()
	mux.Handle("GET /{$}", page)
	mux.Handle("GET /console/{file}", page)
	route := func(pattern string, serve func(r *http.Request, by idem.Identity) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { f.respond(w, r, serve) })
	}

	route("GET /v1/whoami", func(_ *http.Request, by idem.Identity) any { return by })
	route("GET /v1/cluster", func(*http.Request, idem.Identity) any {
		f.cluster.CountVoters()
		f.cluster.Health = f.cluster.Assess()
		return f.cluster
	})
	route("GET /v1/stats", f.serveStats)
	route("GET /v1/activity", func(*http.Request, idem.Identity) any {
		latest := slices.Clone(f.events[max(0, len(f.events)-50):])
		slices.Reverse(latest)
		return map[string]any{"until": formatTimestamp(time.Now()), "stepSeconds": 10, "namespaces": f.activity, "events": latest}
	})

	route("GET /v1/uncertain", f.serveUncertain)
	route("GET /v1/find", func(r *http.Request, by idem.Identity) any {
		return map[string]any{"records": f.matchingRecords(by, func(x *record) bool { return x.Key == r.FormValue("key") })}
	})
	route("GET /v1/search", f.serveSearch)
	route("GET /v1/audit", f.serveAudit)

	route("GET /v1/namespaces/{ns}", func(r *http.Request, _ idem.Identity) any {
		return map[string]any{"name": r.PathValue("ns"), "policy": f.policies[r.PathValue("ns")]}
	})
	route("GET /v1/namespaces/{ns}/records", func(r *http.Request, by idem.Identity) any {
		list := f.matchingRecords(by, func(x *record) bool {
			return x.Namespace == r.PathValue("ns") && strings.HasPrefix(x.Key, r.FormValue("prefix")) &&
				(r.FormValue("status") == "" || r.FormValue("status") == x.Status)
		})
		slices.SortFunc(list, func(a, b *record) int { return cmp.Compare(a.Key, b.Key) })
		some, next := pageOf(r, list)
		return map[string]any{"records": some, "nextCursor": next}
	})

	findRecord := func(r *http.Request, by idem.Identity) *record {
		isRequested := func(x *record) bool { return x.Namespace == r.PathValue("ns") && x.Key == r.PathValue("key") }
		for _, x := range f.matchingRecords(by, isRequested) {
			return x
		}
		return nil
	}
	route("GET /v1/namespaces/{ns}/records/{key}", func(r *http.Request, by idem.Identity) any {
		if x := findRecord(r, by); x != nil {
			return x
		}
		return refusal{404, idem.CodeNotFound, "key: the namespace has no record of it"}
	})
	route("GET /v1/namespaces/{ns}/records/{key}/events", func(r *http.Request, by idem.Identity) any {
		if x := findRecord(r, by); x != nil {
			return map[string]any{"events": x.history}
		}
		return refusal{404, idem.CodeNotFound, "key: the namespace has no record of it"}
	})

	route("POST /v1/namespaces/{ns}/resolve", func(r *http.Request, by idem.Identity) any {
		var body idem.SettleRequest
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return refusal{400, idem.CodeInvalidRequest, err.Error()}
		}
		return f.resolve(r.PathValue("ns"), &body, by)
	})
	route("POST /v1/namespaces/{ns}/batch", f.serveBatch)
	mux.HandleFunc("GET /v1/events", f.streamEvents)
	return mux
}

// respond checks the credentials, and writes what serve returns.
func (f *fakeNode) respond(w http.ResponseWriter, r *http.Request, serve func(*http.Request, idem.Identity) any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("Onced-Node", "n1")
	if f.cluster.Leader != nil {
		w.Header().Set("Onced-Leader", *f.cluster.Leader)
	}
	by, known := f.authenticate(r)
	result := any(refusal{401, idem.CodeUnauthorized, "Authorization: send a token that this cluster knows"})
	strong := r.Method == http.MethodPost || strings.Contains(r.URL.Path, "records") && r.FormValue("consistency") != "local"
	switch {
	case known && strong && f.cluster.Leader == nil:
		result = refusal{
			503, idem.CodeUnavailable,
			"no leader or no quorum within the deadline: repeat the call with the same attemptId or token",
		}
	case known:
		result = serve(r, by)
	}
	w.Header().Set("Content-Type", "application/json")
	if failure, refused := result.(refusal); refused {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(failure.status)
		result = failure.problem()
	}
	_ = json.NewEncoder(w).Encode(result)
}

func (r refusal) problem() idem.Problem {
	return idem.Problem{Title: http.StatusText(r.status), Status: r.status, Code: r.code, Detail: r.detail}
}

func (f *fakeNode) authenticate(r *http.Request) (idem.Identity, bool) {
	if f.tokens == nil {
		return idem.Identity{Role: "admin", Namespaces: []string{"*"}}, true
	}
	by, known := f.tokens[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
	by.Credentials = true
	return by, known
}

func canSeeNamespace(identity idem.Identity, namespace string) bool {
	return slices.Contains(identity.Namespaces, "*") || slices.Contains(identity.Namespaces, namespace)
}

func (f *fakeNode) matchingRecords(by idem.Identity, is func(*record) bool) []*record {
	list := []*record{}
	for _, x := range f.records {
		if canSeeNamespace(by, x.Namespace) && is(x) {
			list = append(list, x)
		}
	}
	return list
}

// serveSearch scans 1,000 records for each page.
func (f *fakeNode) serveSearch(r *http.Request, by idem.Identity) any {
	all := f.matchingRecords(by, func(*record) bool { return true })
	at, _ := strconv.Atoi(r.FormValue("cursor"))
	limit, _ := strconv.Atoi(r.FormValue("limit"))
	found, from := []*record{}, at
	for ; at < min(len(all), from+1000) && len(found) < limit; at++ {
		if x := all[at]; strings.Contains(x.Key+"\n"+x.Operation+"\n"+x.CorrelationID, r.FormValue("text")) {
			found = append(found, x)
		}
	}
	page := map[string]any{"records": found, "scanned": at - from, "total": len(all)}
	if at < len(all) {
		page["nextCursor"] = strconv.Itoa(at)
	}
	return page
}

// pageOf returns the part of a list that limit and cursor select.
func pageOf(r *http.Request, list []*record) (some []*record, next string) {
	from, _ := strconv.Atoi(r.FormValue("cursor"))
	limit, _ := strconv.Atoi(r.FormValue("limit"))
	from = min(from, len(list))
	to := min(len(list), from+cmp.Or(limit, 100))
	if to < len(list) {
		next = strconv.Itoa(to)
	}
	return list[from:to], next
}

func (f *fakeNode) serveStats(_ *http.Request, by idem.Identity) any {
	spaces := map[string]map[string]int{}
	for name := range f.policies {
		if canSeeNamespace(by, name) {
			spaces[name] = map[string]int{
				"pending": 0, "uncertain": 0, "committed": 0, "failed": 0,
				"released": 0, "cancelled": 0, "expired": 0, "bytes": 0,
			}
		}
	}
	for _, x := range f.matchingRecords(by, func(*record) bool { return true }) {
		spaces[x.Namespace][x.Status]++
		spaces[x.Namespace]["bytes"] += 1100
		if x.Redrivable {
			spaces[x.Namespace]["redrivable"]++
		}
		if x.Takeover {
			spaces[x.Namespace]["takeover"]++
		}
	}
	return map[string]any{"namespaces": spaces, "held": f.held, "appliedIndex": 48213}
}

func (f *fakeNode) serveUncertain(r *http.Request, by idem.Identity) any {
	matchesFilter := func(member, value string) bool { return r.FormValue(member) == "" || r.FormValue(member) == value }
	age, _ := idem.ParseDuration("olderThan", cmp.Or(r.FormValue("olderThan"), "1ms"), time.Millisecond, 1000*time.Hour)
	before := formatTimestamp(time.Now().Add(-age))
	filter := triage.Filter{Pattern: r.FormValue("pattern"), Search: r.FormValue("search")}
	filter.WithoutOperation = strings.Contains(r.FormValue("without"), "operation")
	filter.WithoutHolder = strings.Contains(r.FormValue("without"), "holder")
	list := f.matchingRecords(by, func(x *record) bool {
		return x.Status == "uncertain" && filter.Matches(&x.Record) && matchesFilter("namespace", x.Namespace) &&
			matchesFilter("operation", x.Operation) && matchesFilter("holder", x.Holder) && x.UncertainSince <= before
	})
	slices.SortStableFunc(list, func(a, b *record) int { return cmp.Compare(a.UncertainSince, b.UncertainSince) })

	redrivable := 0
	var groups triage.Groups
	names := []*idem.UncertainNamespace{}
	for _, x := range list {
		groups.Add(&x.Record)
		if x.Redrivable {
			redrivable++
		}
		j := slices.IndexFunc(names, func(n *idem.UncertainNamespace) bool { return n.Name == x.Namespace })
		if j < 0 {
			j = len(names)
			names = append(names, &idem.UncertainNamespace{Name: x.Namespace, Oldest: x.UncertainSince})
		}
		names[j].Count++
	}
	slices.SortFunc(names, func(a, b *idem.UncertainNamespace) int { return cmp.Compare(b.Count, a.Count) })

	some, next := pageOf(r, list)
	response := map[string]any{
		"total": len(list), "namespaces": names, "patterns": groups.Largest(), "grouped": len(list),
		"records": some, "nextCursor": next,
	}
	if redrivable > 0 {
		response["redrivable"] = redrivable
	}
	if len(list) > 0 {
		response["oldest"] = list[0].UncertainSince
	}
	return response
}

func (f *fakeNode) serveAudit(r *http.Request, by idem.Identity) any {
	if by.Role != "admin" {
		return refusal{403, idem.CodeForbidden, "the token does not allow this call, or not in this namespace"}
	}
	list := []auditEntry{}
	for _, e := range slices.Backward(f.audit) {
		matchesFilter := func(member, value string) bool { return r.FormValue(member) == "" || r.FormValue(member) == value }
		if canSeeNamespace(by, e.Namespace) && matchesFilter("namespace", e.Namespace) &&
			matchesFilter("key", e.Key) && matchesFilter("action", e.Action) {
			list = append(list, e)
		}
	}
	return map[string]any{"entries": list}
}

// resolve settles an uncertain key with a person's verdict.
func (f *fakeNode) resolve(namespace string, body *idem.SettleRequest, by idem.Identity) any {
	if by.Role != "admin" && by.Role != "operator" || !canSeeNamespace(by, namespace) {
		return refusal{403, idem.CodeForbidden, "the token does not allow this call, or not in this namespace"}
	}

	i := slices.IndexFunc(f.records, func(x *record) bool { return x.Namespace == namespace && x.Key == *body.Key })
	switch {
	case i < 0:
		return refusal{404, idem.CodeNotFound, "key: the namespace has no record of it"}
	case f.records[i].Token != *body.Token:
		return refusal{
			409, idem.CodeStaleToken,
			"token: another attempt holds the key, or nobody does; this one may no longer settle it",
		}
	case body.ExpectedVersion == nil || *body.ExpectedVersion != f.records[i].Version:
		return refusal{412, idem.CodeStaleVersion, "expectedVersion: the record was changed since it was read"}
	case f.records[i].Status != "uncertain":
		return refusal{409, idem.CodeAlreadySettled, "the key has an outcome, shown in record; nothing was overwritten"}
	}

	x, at := f.records[i], formatTimestamp(time.Now())
	x.Status = map[string]string{"not_applied": "released"}[body.Verdict]
	x.Status = cmp.Or(x.Status, body.Verdict)
	x.Response, x.ErrorCode, x.SettledAt, x.LeaseExpiresAt = body.Response, body.ErrorCode, at, ""
	x.Resolution = &idem.Resolution{Actor: body.Actor, Reason: body.Reason, At: at, UncertainSince: x.UncertainSince}
	x.Version++
	x.history = append(x.history,
		idem.StoryEvent{Time: at, Kind: "resolved", Actor: body.Actor, Detail: body.Verdict + ": " + body.Reason})
	f.audit = append(f.audit, auditEntry{len(f.audit) + 1, at, "resolve", namespace, x.Key, body.Actor, by.Name, body.Reason})
	f.publishEvent(idem.Event{Kind: "resolved", Namespace: namespace, Key: x.Key, Operation: x.Operation, Detail: body.Verdict})
	return map[string]any{"outcome": "resolved", "record": x}
}

func (f *fakeNode) serveBatch(r *http.Request, by idem.Identity) any {
	var body struct {
		Operations []json.RawMessage `json:"operations"`
	}
	if err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, 3<<19)).Decode(&body); err != nil || len(body.Operations) > 1000 {
		return refusal{413, idem.CodeRequestTooLarge, "body: at most 1.5 MiB"}
	}

	type one struct {
		Status int `json:"status"`
		Body   any `json:"body"`
	}
	results := make([]one, len(body.Operations))
	for i, raw := range body.Operations {
		var op idem.SettleRequest
		if err := json.Unmarshal(raw, &op); err != nil {
			results[i] = one{400, refusal{400, idem.CodeInvalidRequest, err.Error()}.problem()}
			continue
		}
		response := f.resolve(r.PathValue("ns"), &op, by)
		results[i] = one{200, response}
		if failure, refused := response.(refusal); refused {
			results[i] = one{failure.status, failure.problem()}
		}
	}
	return map[string]any{"results": results}
}

// publishEvent adds an event. f.mu must be held.
func (f *fakeNode) publishEvent(e idem.Event) {
	e.ID, e.Time, e.Count = fmt.Sprintf("%d-0", len(f.events)+1), cmp.Or(e.Time, formatTimestamp(time.Now())), max(1, e.Count)
	f.events = append(f.events, e)
	close(f.eventAdded)
	f.eventAdded = make(chan struct{})
}

// setLeader makes node the leader; "" means that there is none.
func (f *fakeNode) setLeader(node string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cluster.Leader = nil
	for i := range f.cluster.Nodes {
		n := &f.cluster.Nodes[i]
		if n.Role == "leader" {
			n.Role = "follower"
		}
		if n.ID == node {
			n.Role, f.cluster.Leader = "leader", &n.ID
		}
	}
	f.cluster.Term++
	if node == "" {
		f.publishEvent(idem.Event{Kind: "no_leader"})
		return
	}
	f.publishEvent(idem.Event{Kind: "leader", Detail: node + " leads"})
}

// streamEvents sends events from now on, or after the last one that the caller knows.
func (f *fakeNode) streamEvents(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	by, known := f.authenticate(r)
	at := len(f.events)
	f.mu.Unlock()
	if !known {
		http.Error(w, "{}", http.StatusUnauthorized)
		return
	}

	if last, _, found := strings.Cut(r.Header.Get("Last-Event-ID"), "-"); found {
		at, _ = strconv.Atoi(last)
	}
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, ": here\n\n")

	for {
		f.mu.Lock()
		list, news := f.events[min(at, len(f.events)):], f.eventAdded
		at = len(f.events)
		f.mu.Unlock()
		for _, e := range list {
			matchesFilter := func(member, value string) bool { return r.FormValue(member) == "" || r.FormValue(member) == value }
			if (e.Namespace == "" || canSeeNamespace(by, e.Namespace)) &&
				matchesFilter("namespace", e.Namespace) && matchesFilter("kind", e.Kind) && matchesFilter("key", e.Key) {
				data, _ := json.Marshal(e)
				fmt.Fprintf(w, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Kind, data)
			}
		}
		if err := http.NewResponseController(w).Flush(); err != nil {
			return
		}
		select {
		case <-news:
		case <-r.Context().Done():
			return
		}
	}
}
