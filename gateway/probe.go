package gateway

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// Probe says how a service is asked for the outcome of an uncertain request: with GET,
// as described at client.Question. To check whether its answers can be trusted, the
// service is also asked about a key that nobody has used, and about a request that it
// has executed.
type Probe struct {
	// URL is where to ask: a path of the upstream, or a complete URL in a middleware,
	// which has no upstream. {key} stands for the key as the client sent it, and
	// {caller} for the caller's identity. "": the service is not asked.
	URL string
	// Statuses map statuses to verdicts, in addition to the verdict in the body.
	Statuses []client.StatusVerdict
	// FinalAfter is the time after which a key that the service does not know is
	// released. Choose the longest time in which an interrupted request can still take
	// effect, plus the replication lag of the data that the service reads for its
	// answer. Each Guard counts from its own first question. 0: such keys are never
	// released, unless the service says that it will refuse the key from now on.
	FinalAfter time.Duration
	// Header returns the headers for the question, such as credentials.
	Header func() (http.Header, error)

	whole string         // URL with that of the upstream in front of it
	made  *regexp.Regexp // matches every URL that can be made for any instance, and captures the caller
	done  *witnesses
	// turns limit how many keys are asked about at once: true for keys that a caller
	// waits for, false for the others, of which there may be thousands.
	turns map[bool]chan struct{}
}

const (
	probeKey    = "{key}"
	probeCaller = "{caller}"
)

// completeProbe checks the probe of a rule, and fills in defaults.
func (r *Rule) completeProbe() error {
	if r.Probe == nil || r.Probe.URL == "" {
		r.Probe = nil
		return nil
	}
	p := *r.Probe
	p.done = &witnesses{byKind: map[string]*witness{}}
	p.turns = map[bool]chan struct{}{true: make(chan struct{}, askedAtOnce), false: make(chan struct{}, askedAtOnce)}
	r.Probe = &p
	p.whole = p.URL
	if r.Upstream != nil {
		if !strings.HasPrefix(p.URL, "/") {
			return fmt.Errorf("probe %q: use a path of the upstream, as in /orders/by-key/{key}", p.URL)
		}
		p.whole = strings.TrimSuffix(r.Upstream.String(), "/") + p.URL
	}
	plain := strings.NewReplacer(probeKey, "0", probeCaller, "0").Replace(p.whole)
	u, err := url.Parse(plain)
	switch {
	case !strings.Contains(p.URL, probeKey):
		return fmt.Errorf("probe %q does not say which key it is about: put {key} into it", p.URL)
	case strings.ContainsAny(plain, "{}"):
		return fmt.Errorf("probe %q: only {key} and {caller} can be put into it", p.URL)
	case err != nil || idem.CheckProbe(plain) != nil || !clean(u.EscapedPath()):
		return fmt.Errorf("probe %q: use a path such as /orders/by-key/{key}?customer={caller}; a middleware, which has no upstream, names a whole URL", p.URL)
	case strings.Contains(strings.SplitN(p.whole, "/", 4)[2], "{"):
		return fmt.Errorf("probe %q: {key} and {caller} are not allowed in the host", p.URL)
	case adjoining.MatchString(p.URL):
		return fmt.Errorf("probe %q: put / or & between {key} and {caller}: else it finds what another caller has ordered under another key", p.URL)
	case r.KeyMode != "":
		return errors.New("probe: with key-mode a live and a test request may have the same key, and the probe would find the other one")
	case p.FinalAfter < 0:
		return fmt.Errorf("probe-final-after: %s is below zero", p.FinalAfter)
	}
	for _, s := range p.Statuses {
		if err := s.Validate(); err != nil {
			return fmt.Errorf("probe-status: %w", err)
		}
		if s.Verdict == "not_applied" && p.FinalAfter == 0 {
			return errors.New("probe-status: not_applied by a status counts only when no request can be under way any more: say with probe-final-after how long that takes")
		}
	}
	// QuoteMeta puts a backslash before each brace.
	value := strings.NewReplacer(regexp.QuoteMeta(probeKey), escapedText, regexp.QuoteMeta(probeCaller), "("+escapedText+")")
	var bases []string
	for _, u := range r.Upstreams {
		bases = append(bases, regexp.QuoteMeta(strings.TrimSuffix(u.String(), "/")))
	}
	p.made = regexp.MustCompile("^(?:" + strings.Join(bases, "|") + ")" + value.Replace(regexp.QuoteMeta(p.URL)) + "$")
	return nil
}

// adjoining matches two placeholders in a URL without a separator between them.
// Different values could then give the same URL.
var adjoining = regexp.MustCompile(`\}[A-Za-z0-9._~%-]*\{`)

// escapedText matches the results of escaped.
const escapedText = `(?:[A-Za-z0-9._~-]|%[0-9A-F]{2})+`

// escaped escapes text so that it has no special meaning anywhere in a URL.
func escaped(text string) string {
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// at returns the URL to ask about a key. It returns "" if the client sent no key, or if
// the key would change the path.
func (p *Probe) at(key, caller string) string {
	if key == "" || caller == "" && strings.Contains(p.whole, probeCaller) {
		return ""
	}
	where := strings.NewReplacer(probeKey, escaped(key), probeCaller, escaped(caller)).Replace(p.whole)
	if !p.leadsTo(where) {
		return ""
	}
	return where
}

// leadsTo reports whether where is a URL of this probe. Everyone who may write into a
// namespace can put any URL into a record, so no other URL is ever requested.
func (p *Probe) leadsTo(where string) bool {
	u, err := url.Parse(where)
	return err == nil && idem.CheckProbe(where) == nil && p.made.MatchString(where) && clean(u.EscapedPath())
}

// sameReading reports whether two probes interpret the same answer in the same way.
func (p *Probe) sameReading(o *Probe) bool {
	apart := !p.leadsTo(o.at("0", "0")) && !o.leadsTo(p.at("0", "0"))
	return apart || p.FinalAfter == o.FinalAfter && slices.Equal(p.Statuses, o.Statuses)
}

// fits returns why the rule cannot ask about the keys of a namespace and how to correct
// that, or "" if it can.
func (r *Rule) fits(p *policy) (problem, mend string) {
	if r.Probe == nil {
		return "", ""
	}
	now := r.callerUnder(p)
	known := now.Kind != "" && now.Kind != CallerNone
	switch named := strings.Contains(r.Probe.whole, probeCaller); {
	case p.reruns:
		return "lets expired keys run again, and a probe would then find the order before (on-expired)", "--on-expired reject, or a route without probe"
	case now.Kind == CallerHeader && r.isSecret(now.Name):
		return "identifies callers by the credentials in " + now.Name + ", which a probe would write into records and URLs", "--caller with an identity that is no secret, or a route without probe"
	case known && !named:
		return "identifies callers, but the probe " + r.Probe.URL + " does not: it could find another caller's order", "{caller} in the route's probe"
	case named && !known:
		return "does not identify callers, but the probe " + r.Probe.URL + " has {caller}", "--caller RULE, or a probe without {caller}"
	}
	return "", ""
}

// discerns returns an error if the service gives the same answer for a key that nobody
// has used. A search answers 200 when it finds nothing, and so does a page that ignores
// the key.
func (p *Probe) discerns(ctx context.Context, question client.Question) error {
	caller := ""
	if parts := p.made.FindStringSubmatch(question.URL); len(parts) > 1 {
		caller, _ = url.PathUnescape(parts[1])
	}
	question.URL = p.at(rand.Text(), caller)
	found, err := question.Ask(ctx, nil)
	if err == nil && (found.Verdict == "committed" || found.Verdict == "failed") {
		err = fmt.Errorf("the service says %s of any key, also of one that nobody has used: see the route's probe", found.Verdict)
	}
	return err
}

// ask asks the service about a record. The answer that the service returns for its
// caller is encoded like one that the gateway has seen itself, in at most limit bytes.
func (r *Rule) ask(ctx context.Context, via http.RoundTripper, rec *idem.Record, limit int64) (client.Finding, error) {
	if !r.Probe.leadsTo(rec.Probe) {
		return client.Finding{}, errors.New("the probe URL in the record does not belong to this route")
	}
	question := &client.Question{URL: rec.Probe, Statuses: r.Probe.Statuses, Header: r.Probe.Header, Transport: via, Timeout: askTime}
	found, err := question.Ask(ctx, rec)
	if err == nil && found.Verdict == "not_applied" && !found.Final && r.Probe.FinalAfter > 0 {
		if err = r.Probe.done.vouch(ctx, *question, rec.Operation, r.Probe.FinalAfter); err == nil {
			found, err = question.Ask(ctx, rec) // the service may have been unreachable before
		}
	}
	if err == nil && (found.Verdict == "committed" || found.Verdict == "failed") {
		err = r.Probe.discerns(ctx, *question)
	}
	if err == nil && found.Verdict == "committed" {
		r.Probe.done.saw(rec.Operation, rec.Probe, r.Probe.FinalAfter)
	}
	if err != nil {
		return client.Finding{}, err
	}
	if found.Response == nil {
		return found, nil
	}
	a, err := resolvedAnswer(&idem.Record{Status: found.Verdict, Response: found.Response})
	if err != nil { // the response was null
		found.Response = nil
		return found, nil
	}
	if found.Verdict == "failed" {
		found.ErrorCode = fmt.Sprintf("http_%d", a.status)
	}
	found.Response, _ = encode(a.status, a.headers, a.body, int64(len(a.body)) <= r.keptOf(limit), limit)
	return found, nil
}

// witnesses are requests that the service is known to have executed, one of each kind.
// If the service does not know such a request either, its answers mean nothing: a proxy
// answers for a service that is down, another service has the same address, or the page
// knows other keys.
type witnesses struct {
	mu     sync.Mutex // guards byKind
	byKind map[string]*witness
}

// mostKinds limits the number of kinds.
const mostKinds = 1000

// witness is the newest request of its kind that was executed long enough ago, and the
// one that will replace it.
type witness struct{ ripe, next done }

// done is an executed request: where to ask about it, and when it was executed.
type done struct {
	url string
	at  time.Time
}

// oneOfMany matches the part of a path that names one thing, such as the 7 in
// /orders/7/refund.
var oneOfMany = regexp.MustCompile(`/[^/]*[0-9][^/]*`)

func kindOf(operation string) string { return oneOfMany.ReplaceAllString(operation, "/*") }

// saw adds an executed request. It becomes a witness after lag, when the data that the
// service reads for its answers is sure to include it.
func (all *witnesses) saw(operation, url string, lag time.Duration) {
	if url == "" || lag == 0 {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	kind := kindOf(operation)
	w := all.byKind[kind]
	if w == nil {
		if len(all.byKind) >= mostKinds {
			return
		}
		w = &witness{}
		all.byKind[kind] = w
	}
	if w.ripen(lag); w.next.url == "" {
		w.next = done{url, time.Now()}
	}
}

func (w *witness) ripen(lag time.Duration) {
	if w.next.url != "" && time.Since(w.next.at) > lag {
		w.ripe, w.next = w.next, done{}
	}
}

// of returns the URL to ask about an executed request of the same kind, or "" if none
// is known.
func (all *witnesses) of(operation string, lag time.Duration) string {
	all.mu.Lock()
	defer all.mu.Unlock()
	w := all.byKind[kindOf(operation)]
	if w == nil {
		return ""
	}
	w.ripen(lag)
	return w.ripe.url
}

// vouch returns an error unless the service knows a request that it has executed.
func (all *witnesses) vouch(ctx context.Context, question client.Question, operation string, lag time.Duration) error {
	if question.URL = all.of(operation, lag); question.URL == "" {
		return errors.New("the service does not know this key, and this gateway has no executed request of the same kind yet to check that response with")
	}
	found, err := question.Ask(ctx, nil)
	if err == nil && found.Verdict != "committed" && found.Verdict != "failed" {
		err = errors.New("the service does not know this key, nor one that it certainly executed: it is down, or the probe's path does not find all keys of the route")
	}
	return err
}
