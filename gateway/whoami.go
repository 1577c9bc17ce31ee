package gateway

import (
	"context"
	"crypto/sha256"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

const (
	// whoamiTime is how long the service may take to identify a caller.
	whoamiTime = 3 * time.Second
	// whoamiAge is how long its answer is cached. For that long a revoked token can
	// still see its owner's outcomes.
	whoamiAge  = time.Minute
	whoamiKept = 10_000
	whoamiSize = 64 << 10
)

// whoami asks the service who sent q, with q's own credentials. The answer is cached
// for exactly the headers that were sent. It is not cached if there is a cookie among
// them: the same cookie may belong to another user after the next sign-in.
func (g *Guard) whoami(q *http.Request, rule *Rule, c Caller) (string, *idem.Error) {
	where, pointer, err := idem.WhoamiQuestion(c.Name)
	if err != nil {
		return "", &idem.Error{Code: idem.CodeUnavailable, Detail: err.Error()}
	}
	var via http.RoundTripper = g.fleet
	if where.Host == "" {
		via = g.hop(rule, rule.ConnectWait)
		where = rule.Upstream.JoinPath(where.Path).ResolveReference(&url.URL{RawQuery: where.RawQuery})
	}
	ctx, cancel := context.WithTimeout(q.Context(), whoamiTime+rule.ConnectWait)
	defer cancel()
	ask, err := http.NewRequestWithContext(ctx, http.MethodGet, where.String(), nil)
	if err != nil {
		return "", &idem.Error{Code: idem.CodeUnavailable, Detail: err.Error()}
	}
	shown := rule.showCredentials(ask, q)
	if shown == nil {
		return "", unknownCaller("the request has no credentials")
	}
	memo := sha256.Sum256(append([]byte(c.String()+"\n"+where.String()+"\n"+ask.Host+"\n"), shown...))
	if id, known := g.identities.get(memo); known {
		return id, nil
	}
	id, refused := g.ask(via, ask, pointer)
	if refused == nil && len(q.Header["Cookie"]) == 0 {
		g.identities.put(memo, id)
	}
	return id, refused
}

// showCredentials copies the headers of q that identify its sender or choose an account
// into ask. It returns them as a single text, or nil if there are no credentials.
func (r *Rule) showCredentials(ask, q *http.Request) (shown []byte) {
	some := false
	for _, name := range slices.Sorted(maps.Keys(q.Header)) {
		credential := name == "Cookie" || r.compares("header", name)
		if !credential && !r.choosesAccount(name) && !(slices.Contains(forwarded, name) && r.trusts(q.RemoteAddr)) {
			continue
		}
		some = some || credential
		ask.Header[name] = q.Header[name]
		for _, line := range q.Header[name] {
			shown = appendPart(appendPart(shown, name), line)
		}
	}
	if !some {
		return nil
	}
	ask.Header.Set("Accept", "application/json")
	ask.Header["User-Agent"] = q.Header["User-Agent"]
	if r.PreserveHost {
		ask.Host = q.Host
	}
	return shown
}

// ask sends the question and returns the value at pointer in the answer.
func (g *Guard) ask(via http.RoundTripper, question *http.Request, pointer jsontext.Pointer) (string, *idem.Error) {
	silent := func(cause string) *idem.Error {
		g.log.Warn("the service does not identify the caller: requests are rejected", "url", question.URL.Redacted(), "cause", cause)
		return &idem.Error{Code: idem.CodeUnavailable, Detail: "the service did not say who sent the request; nothing was run", RetryAfter: time.Second}
	}
	res, err := via.RoundTrip(question)
	if err != nil {
		return "", silent(err.Error())
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, whoamiSize+1))
	switch {
	case res.StatusCode == http.StatusUnauthorized, res.StatusCode == http.StatusForbidden, res.StatusCode/100 == 3:
		return "", unknownCaller("the service does not know who sent the request")
	case err != nil:
		return "", silent(err.Error())
	case res.StatusCode != http.StatusOK:
		return "", silent("it returned " + res.Status)
	case len(body) > whoamiSize || !jsontext.Value(body).IsValid():
		return "", silent("its response is not JSON, or is too large")
	}
	v, there := lookup(body, pointer)
	if !there {
		return "", unknownCaller("the service has no identity for these credentials")
	}
	switch v.Kind() {
	case '"':
		text, err := jsontext.AppendUnquote(nil, v)
		if err != nil {
			return "", silent("the identity is not valid text")
		}
		return string(text), nil
	case '0':
		return string(v), nil
	}
	return "", unknownCaller("the service has no identity for these credentials")
}
