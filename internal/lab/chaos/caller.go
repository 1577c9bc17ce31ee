package chaos

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/idem"
)

// errNotSent means that a call reached no node: nobody listened.
var errNotSent = errors.New("the node does not listen")

var defaultDialer = &net.Dialer{Timeout: time.Second}

// Caller makes single calls, each to one node and exactly once, and records the
// results. It never retries, because the history must have the answer to each try.
type Caller struct {
	history *History
	http    *http.Client
	timeout time.Duration // limit for a node's decision
}

// NewCaller returns a caller whose calls must be decided within timeout.
func NewCaller(h *History, timeout time.Duration) *Caller {
	return &Caller{history: h, timeout: timeout, http: &http.Client{
		Transport: &http.Transport{
			DialContext:         defaultDialer.DialContext,
			MaxIdleConnsPerHost: 64, IdleConnTimeout: 10 * time.Second,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Close closes the idle connections.
func (c *Caller) Close() { c.http.CloseIdleConnections() }

// Do makes the call o at a node, and records the result in o. The error is
// errNotSent if nothing left this process. Then o is not part of the history.
func (c *Caller) Do(ctx context.Context, node *Node, o *Op) error {
	o.Node = node.ID
	path := "/v1/namespaces/" + o.NS + "/"
	method, text := http.MethodPost, ""
	if o.Kind == Get {
		method, path = http.MethodGet, path+"records/"+o.Key
	} else {
		path += o.Kind
		text = toJSON(o.requestBody())
	}
	o.Call = c.history.now()
	status, header, body, err := c.send(ctx, node, method, path, text, time.Duration(o.Wait)*time.Millisecond)
	o.Return = c.history.now()
	if errors.Is(err, errNotSent) {
		return err
	}
	o.Leader = header.Get("Onced-Leader")
	o.setResult(status, header, body, err)
	c.record(o)
	return nil
}

// Batch makes all calls in ops, of one namespace, in one request. query is "", or that of
// a joined batch.
func (c *Caller) Batch(ctx context.Context, node *Node, query string, ops []*Op) error {
	items := make([]map[string]any, len(ops))
	number := c.history.nextBatchNumber()
	began := c.history.now()
	for i, o := range ops {
		o.Node, o.Batch, o.Call = node.ID, number, began
		items[i] = o.requestBody()
		items[i]["op"] = o.Kind
	}

	status, header, body, err := c.send(ctx, node, http.MethodPost, "/v1/namespaces/"+ops[0].NS+"/batch"+query,
		toJSON(map[string]any{"operations": items}), 0)
	ended := c.history.now()
	if errors.Is(err, errNotSent) {
		return err
	}

	var answer idem.BatchAnswer
	if err == nil && status == http.StatusOK {
		if err = json.Unmarshal(body, &answer); err == nil && len(answer.Results) != len(ops) {
			err = errors.New("batch answer has " + strconv.Itoa(len(answer.Results)) + " results")
		}
	}

	for i, o := range ops {
		o.Return, o.Leader = ended, header.Get("Onced-Leader")
		switch {
		case status == http.StatusBadRequest && bytes.Contains(body, []byte("joined")):
			o.Fate, o.Cause = FateNotApplied, "this version has no joined batches"
		case err != nil || status != http.StatusOK:
			o.setResult(status, header, body, err)
		case answer.Results[i].Status == http.StatusTemporaryRedirect:
			o.Fate, o.Cause = FateNotApplied, "handed back"
		default:
			o.setResult(answer.Results[i].Status, header, answer.Results[i].Body, nil)
		}
		c.record(o)
	}
	return nil
}

// record adds o to the history. It skips failed reads, which say nothing.
func (c *Caller) record(o *Op) {
	if o.Kind == Get && o.Fate != FateKnown {
		return
	}
	c.history.add(o)
}

// requestBody returns the body of o.
func (o *Op) requestBody() map[string]any {
	m := map[string]any{}
	if o.Fingerprint == "" {
		m["key"] = o.Key
	} else {
		m["fingerprint"] = fingerprintFieldsForSymbol(o.Fingerprint)
	}

	put := func(name, value string) {
		if value != "" {
			m[name] = value
		}
	}
	duration := func(name string, ms int64) {
		if ms != 0 {
			m[name] = formatMillis(ms)
		}
	}

	duration("lease", o.Lease)
	if o.Kind == Reserve {
		request, operation, _ := strings.Cut(o.Request, "|")
		m["request"] = map[string]string{"order": request}
		put("operation", operation)
		put("attemptId", o.AttemptID)
		duration("ttl", o.TTL)
		duration("wait", o.Wait)
		duration("redriveFor", o.RedriveFor)
		put("credentialHash", o.Credential)
		return m
	}

	if o.Kind == Cancel {
		m["reason"] = "no longer wanted"
		return m
	}

	put("token", o.Token)
	put("errorCode", o.ErrorCode)
	if o.Response != "" {
		m["response"] = jsontext.Value(o.Response)
	}
	if o.AllAttempts {
		m["allAttempts"] = true
	}
	if o.ExpectedVersion != 0 {
		m["expectedVersion"] = o.ExpectedVersion
	}

	switch {
	case o.Kind == Resolve:
		m["verdict"], m["reason"], m["actor"] = o.Verdict, "looked at the exchange", "judge"
		if o.Sure {
			m["sure"] = true
		}
	case o.Kind == Doubt:
		m["reason"] = "no answer from the exchange"
	case o.Unbound:
		m["unbound"] = true
	}
	return m
}

func toJSON(v any) string {
	b, err := json.Marshal(v, json.Deterministic(true), jsontext.PreserveRawStrings(true))
	if err != nil {
		panic(err) // cannot fail for the workload's own values
	}
	return string(b)
}

// send sends one request. The error is errNotSent if no connection could be made.
func (c *Caller) send(
	ctx context.Context, node *Node, method, path, text string, wait time.Duration,
) (int, http.Header, []byte, error) {
	// A node that a fault has stopped does not answer. Wait a little longer than
	// the node would have had.
	ctx, cancel := context.WithTimeout(ctx, c.timeout+wait+500*time.Millisecond)
	defer cancel()

	// Not a *bytes.Reader: with one the transport could send it twice.
	var body io.Reader
	if text != "" {
		body = struct{ io.Reader }{strings.NewReader(text)}
	}
	req, err := http.NewRequestWithContext(ctx, method, node.url(path), body)
	if err != nil {
		return 0, nil, nil, err
	}
	req.Header.Set("Onced-Timeout", c.timeout.String())
	if text != "" {
		req.Header.Set("Content-Type", "application/json")
		req.ContentLength = int64(len(text))
	}
	setAPIToken(req)

	res, err := c.http.Do(req)
	if err != nil {
		if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
			return 0, nil, nil, errNotSent
		}
		return 0, nil, nil, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, nil, nil, err
	}
	return res.StatusCode, res.Header, bytes.Clone(b), nil
}

// setResult records the result in o.
func (o *Op) setResult(status int, header http.Header, body []byte, err error) {
	if err != nil {
		o.Fate, o.Cause = FateUnknown, err.Error()
		return
	}

	a := &Answer{Status: status}
	var p idem.Problem
	switch {
	case status >= 400:
		if json.Unmarshal(body, &p) != nil || p.Code == "" {
			o.Fate, o.Cause = FateUnknown, "answered "+strconv.Itoa(status)+" "+string(body)
			return
		}
		a.Says = strings.TrimPrefix(strings.TrimPrefix(string(p.Code), "idempotency_"), "key_")
		if p.Applied == idem.AppliedNo || p.Applied == idem.AppliedUnknown {
			o.Fate, o.Cause = FateUnknown, string(p.Code)+": "+p.Detail
			if p.Applied == idem.AppliedNo {
				o.Fate = FateNotApplied
			}
			return
		}
		a.Verdict = p.Verdict
		a.Record = summarizeRecord(p.Record, nil)
		a.markIfResponseUnreadable(p.Record)
	case o.Kind == Get:
		r := new(idem.Record)
		if err := json.Unmarshal(body, r); err != nil {
			o.Fate, o.Cause = FateUnknown, err.Error()
			return
		}
		a.Says, a.Record = "ok", summarizeRecord(r, body)
		a.markIfResponseUnreadable(r)
	default:
		if err := a.parseBody(body); err != nil {
			o.Fate, o.Cause = FateUnknown, err.Error()
			return
		}
	}

	a.Index, _ = strconv.ParseUint(header.Get("Onced-Index"), 10, 64)
	a.Time = parseUnixMillis(header.Get("Onced-Time"))
	a.Local = a.Says == "replayed" || a.Says == "duplicate"
	o.Fate, o.Answer = FateKnown, a
	if o.Fingerprint != "" {
		if o.Key = p.Key; a.Record != nil && a.Record.Key != "" {
			o.Key = a.Record.Key
		}
	}
	if a.Record != nil {
		a.Record.Key = ""
	}
}

// parseBody parses the answer to a call on a key.
func (a *Answer) parseBody(body []byte) error {
	var raw struct {
		idem.Answer
		Record jsontext.Value `json:"record"`
	}
	if err := json.Unmarshal(body, &raw); err != nil {
		return err
	}

	a.Says, a.Token, a.AttemptID = raw.Outcome, raw.Token, raw.AttemptID
	a.Resumed = raw.Resumed != nil && *raw.Resumed
	if raw.LeaseRemainingMs != nil {
		a.Left = *raw.LeaseRemainingMs
	}
	if p := raw.PreviousAttempt; p != nil {
		a.Ended, a.Previous = p.Ended, p.Attempt
	}

	r := new(idem.Record)
	if err := json.Unmarshal(raw.Record, r); err != nil {
		return err
	}
	a.Record = summarizeRecord(r, raw.Record)
	a.markIfResponseUnreadable(r)
	if a.Says == "reserved" { // holders read these beside the record
		a.Record.EffectID, a.Record.Until, a.Record.Redrives = raw.EffectID, parseUnixMillis(raw.RedriveUntil), raw.Redrives
	}
	return nil
}

// summarizeRecord returns what the checks need of a record. text is the record as it was sent,
// or nil if only a part of it was.
func summarizeRecord(r *idem.Record, text []byte) *SeenRecord {
	if r == nil {
		return nil
	}
	s := &SeenRecord{
		Key: r.Key, Status: r.Status, Attempt: r.Attempt, Version: r.Version,
		Created: parseUnixMillis(r.CreatedAt), Lease: parseUnixMillis(r.LeaseExpiresAt), Settled: parseUnixMillis(r.SettledAt),
		Expires: parseUnixMillis(r.ExpiresAt), Retained: parseUnixMillis(r.RetainedUntil),
		ErrorCode: r.ErrorCode, Response: string(r.Response), Token: r.Token, AttemptID: r.AttemptID,
		EffectID: r.EffectID, Until: parseUnixMillis(r.RedriveUntil), Redrives: r.Redrives,
	}
	if text != nil && s.settled() {
		s.Text = stripVaryingFields(text)
	}
	return s
}

// stripVaryingFields returns a settled record without the members that may differ between
// two replays: replay counts, and what only the holder sees.
func stripVaryingFields(text []byte) string {
	var members map[string]jsontext.Value
	if json.Unmarshal(text, &members) != nil {
		return string(text)
	}
	for _, name := range []string{"replays", "lastReplayedAt", "attemptId", "token", "effectId"} {
		delete(members, name)
	}
	b, err := json.Marshal(members, json.Deterministic(true), jsontext.PreserveRawStrings(true))
	if err != nil {
		return string(text)
	}
	return string(b)
}

// parseUnixMillis converts a time of the API to milliseconds; 0: none.
func parseUnixMillis(s string) int64 {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return 0
	}
	return t.UnixMilli()
}

// clusterToken is the token of every call, because the nodes use credentials, as
// real ones do. It protects nothing.
const clusterToken = "onced_a_chaos-on-loopback-and-nowhere-else"

func apiTokenSHA256() string {
	sum := sha256.Sum256([]byte(clusterToken))
	return hex.EncodeToString(sum[:])
}

func setAPIToken(r *http.Request) { r.Header.Set("Authorization", "Bearer "+clusterToken) }
