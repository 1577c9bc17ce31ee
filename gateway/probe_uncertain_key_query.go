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
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/timeouts"
)

// Probe says how a service is asked for the outcome of an uncertain request: with GET,
// as described at client.Question. To check whether its responses can be trusted, the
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
	// response. Each Guard counts from its own first question. 0: such keys are never
	// released, unless the service says that it will refuse the key from now on.
	FinalAfter time.Duration
	// Header returns the headers for the question, such as credentials.
	Header func() (http.Header, error)

	urlTemplate string         // URL with that of the upstream in front of it
	urlPattern  *regexp.Regexp // matches every URL that can be made for any instance, and captures the caller
	executed    *knownExecutedRequests
	// slots limit how many keys are asked about at once: true for keys that a caller
	// waits for, false for the others, of which there may be thousands.
	slots map[bool]chan struct{}
}

const (
	probeKey    = "{key}"
	probeCaller = "{caller}"
)

// validateUncertainKeyProbe checks the probe of a rule, and fills in defaults.
func (r *Rule) validateUncertainKeyProbe() error {
	if r.Probe == nil || r.Probe.URL == "" {
		r.Probe = nil
		return nil
	}

	p := *r.Probe
	p.executed = &knownExecutedRequests{byKind: map[string]*knownExecutedRequestPair{}}
	p.slots = map[bool]chan struct{}{
		true:  make(chan struct{}, maxConcurrentProbes),
		false: make(chan struct{}, maxConcurrentProbes),
	}
	r.Probe = &p

	p.urlTemplate = p.URL
	if r.Upstream != nil {
		if !strings.HasPrefix(p.URL, "/") {
			return fmt.Errorf("probe %q: use a path of the upstream, as in /orders/by-key/{key}", p.URL)
		}
		p.urlTemplate = strings.TrimSuffix(r.Upstream.String(), "/") + p.URL
	}

	plain := strings.NewReplacer(probeKey, "0", probeCaller, "0").Replace(p.urlTemplate)
	u, err := url.Parse(plain)
	switch {
	case !strings.Contains(p.URL, probeKey):
		return fmt.Errorf("probe %q does not say which key it is about: put {key} into it", p.URL)
	case strings.ContainsAny(plain, "{}"):
		return fmt.Errorf("probe %q: only {key} and {caller} can be put into it", p.URL)
	case err != nil || idem.CheckProbe(plain) != nil || !isUnambiguousPath(u.EscapedPath()):
		return fmt.Errorf("probe %q: use a path such as /orders/by-key/{key}?customer={caller}; "+
			"a middleware, which has no upstream, names a whole URL", p.URL)
	case strings.Contains(strings.SplitN(p.urlTemplate, "/", 4)[2], "{"):
		return fmt.Errorf("probe %q: {key} and {caller} are not allowed in the host", p.URL)
	case adjacentPlaceholders.MatchString(p.URL):
		return fmt.Errorf("probe %q: put / or & between {key} and {caller}: "+
			"else it finds what another caller has ordered under another key", p.URL)
	case r.KeyMode != "":
		return errors.New("probe: with key-mode a live and a test request may have the same key, " +
			"and the probe would find the other one")
	case len(r.Methods) > 0 && slices.ContainsFunc(r.Keys, KeySource.hasFixedText):
		return errors.New("probe: the service does not know the fixed text in the key, " +
			"so it would report a request that has run as not applied: remove probe")
	case p.FinalAfter < 0:
		return fmt.Errorf("probe-final-after: %s is below zero", p.FinalAfter)
	}

	for _, s := range p.Statuses {
		if err := s.Validate(); err != nil {
			return fmt.Errorf("probe-status: %w", err)
		}
		if s.Verdict == "not_applied" && p.FinalAfter == 0 {
			return errors.New("probe-status: not_applied by a status counts " +
				"only when no request can be under way any more: " +
				"say with probe-final-after how long that takes")
		}
	}

	// QuoteMeta puts a backslash before each brace.
	value := strings.NewReplacer(regexp.QuoteMeta(probeKey), escapedText, regexp.QuoteMeta(probeCaller), "("+escapedText+")")
	var bases []string
	for _, u := range r.Upstreams {
		bases = append(bases, regexp.QuoteMeta(strings.TrimSuffix(u.String(), "/")))
	}
	p.urlPattern = regexp.MustCompile("^(?:" + strings.Join(bases, "|") + ")" + value.Replace(regexp.QuoteMeta(p.URL)) + "$")
	return nil
}

// adjacentPlaceholders matches two placeholders in a URL without a separator between them.
// Different values could then give the same URL.
var adjacentPlaceholders = regexp.MustCompile(`\}[A-Za-z0-9._~%-]*\{`)

// escapedText matches the results of escapeForURL.
const escapedText = `(?:[A-Za-z0-9._~-]|%[0-9A-F]{2})+`

// escapeForURL escapes text so that it has no special meaning anywhere in a URL.
func escapeForURL(text string) string {
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// urlForKey returns the URL to ask about a key. It returns "" if the client sent no key, or if
// the key would change the path.
func (p *Probe) urlForKey(key, caller string) string {
	if key == "" || caller == "" && strings.Contains(p.urlTemplate, probeCaller) {
		return ""
	}
	where := strings.NewReplacer(probeKey, escapeForURL(key), probeCaller, escapeForURL(caller)).Replace(p.urlTemplate)
	if !p.matchesURL(where) {
		return ""
	}
	return where
}

// matchesURL reports whether where is a URL of this probe. Everyone who may write into a
// namespace can put any URL into a record, so no other URL is ever requested.
func (p *Probe) matchesURL(where string) bool {
	u, err := url.Parse(where)
	return err == nil && idem.CheckProbe(where) == nil && p.urlPattern.MatchString(where) && isUnambiguousPath(u.EscapedPath())
}

// agreesOnSharedURLs reports whether two probes interpret the same response in the same way.
func (p *Probe) agreesOnSharedURLs(o *Probe) bool {
	apart := !p.matchesURL(o.urlForKey("0", "0")) && !o.matchesURL(p.urlForKey("0", "0"))
	return apart || p.FinalAfter == o.FinalAfter && slices.Equal(p.Statuses, o.Statuses)
}

// checkProbeFitsNamespacePolicy returns why the rule cannot ask about the keys of a namespace and how to correct
// that, or "" if it can.
func (r *Rule) checkProbeFitsNamespacePolicy(p *namespacePolicy) (problem, fix string) {
	if r.Probe == nil {
		return "", ""
	}
	now := r.effectiveCallerRule(p)
	known := now.Kind != "" && now.Kind != CallerNone
	switch named := strings.Contains(r.Probe.urlTemplate, probeCaller); {
	case p.reruns:
		return "lets expired keys run again, and a probe would then find the order before (on-expired)",
			"--on-expired reject, or a route without probe"
	case now.Kind == CallerHeader && r.isSelfAuthenticatingHeader(now.Name):
		return "identifies callers by the credentials in " + now.Name + ", " +
				"which a probe would write into records and URLs",
			"--caller with an identity that is no secret, or a route without probe"
	case known && !named:
		return "identifies callers, but the probe " + r.Probe.URL + " does not: it could find another caller's order",
			"{caller} in the route's probe"
	case named && !known:
		return "does not identify callers, but the probe " + r.Probe.URL + " has {caller}",
			"--caller RULE, or a probe without {caller}"
	}
	return "", ""
}

// CheckProbeFitsCaller returns a *PolicyError if the rule's Probe could not be used in a namespace whose
// caller rule is the rule's own Caller. It is for a namespace that does not exist yet: Guard.Check covers the others.
func (r Rule) CheckProbeFitsCaller() error {
	r, err := r.validateAndSetDefaults()
	if err != nil {
		return err
	}
	if problem, fix := r.checkProbeFitsNamespacePolicy(&namespacePolicy{callers: callerIdentityRules{current: r.Caller}}); problem != "" {
		return &PolicyError{r.Namespace, problem, fix}
	}
	return nil
}

// verifyServiceDeniesRandomKey returns an error if the service gives the same response for a key that nobody
// has used. A search returns 200 when it finds nothing, and so does a page that ignores
// the key.
func (p *Probe) verifyServiceDeniesRandomKey(ctx context.Context, question client.Question) error {
	caller := ""
	if parts := p.urlPattern.FindStringSubmatch(question.URL); len(parts) > 1 {
		caller, _ = url.PathUnescape(parts[1])
	}
	question.URL = p.urlForKey(rand.Text(), caller)
	found, err := question.Ask(ctx, nil)
	if err == nil && (found.Verdict == "committed" || found.Verdict == "failed") {
		err = fmt.Errorf("the service says %s of any key, also of one that nobody has used: see the route's probe", found.Verdict)
	}
	return err
}

// askServiceAboutUncertainKey asks the service about a record. The response that the service returns for its
// caller is encoded like one that the gateway has seen itself, in at most limit bytes.
func (r *Rule) askServiceAboutUncertainKey(
	ctx context.Context, via http.RoundTripper, rec *idem.Record, limit int64,
) (client.Finding, error) {
	if !r.Probe.matchesURL(rec.Probe) {
		return client.Finding{}, errors.New("the probe URL in the record does not belong to this route")
	}

	question := &client.Question{
		URL:       rec.Probe,
		Statuses:  r.Probe.Statuses,
		Header:    r.Probe.Header,
		Transport: via,
		Timeout:   timeouts.Of(probeTimeout),
	}
	found, err := question.Ask(ctx, rec)
	if err == nil && found.Verdict == "not_applied" && !found.Final && r.Probe.FinalAfter > 0 {
		if err = r.Probe.executed.verifyServiceKnowsSample(ctx, *question, rec.Operation, r.Probe.FinalAfter); err == nil {
			found, err = question.Ask(ctx, rec) // the service may have been unreachable before
		}
	}
	if err == nil && (found.Verdict == "committed" || found.Verdict == "failed") {
		err = r.Probe.verifyServiceDeniesRandomKey(ctx, *question)
	}
	if err == nil && found.Verdict == "committed" {
		r.Probe.executed.addExecutedRequest(rec.Operation, rec.Probe, r.Probe.FinalAfter)
	}
	if err != nil {
		return client.Finding{}, err
	}

	if found.Response == nil {
		return found, nil
	}
	written := &idem.Record{Status: found.Verdict, Response: found.Response}
	stored, status, err := recording.EncodeHandwritten(written, r.maxRecordedBody(limit), limit)
	if err != nil { // the response was null
		found.Response = nil
		return found, nil
	}

	if found.Verdict == "failed" {
		found.ErrorCode = fmt.Sprintf("http_%d", status)
	}
	found.Response = stored
	return found, nil
}

// knownExecutedRequests check a service's "not applied". They are requests that the service is known to
// have executed, one of each kind. If the service does not know such a request either, its responses
// mean nothing: a proxy responds for a service that is down, another service has the same address, or
// the page knows other keys.
type knownExecutedRequests struct {
	mu     sync.Mutex // guards byKind
	byKind map[string]*knownExecutedRequestPair
}

// maxOperationKinds limits the number of kinds.
const maxOperationKinds = 1000

// knownExecutedRequestPair is the newest request of its kind that was executed long enough ago, and the
// one that will replace it.
type knownExecutedRequestPair struct{ current, next executedRequestSample }

// executedRequestSample is an executed request: where to ask about it, and when it was executed.
type executedRequestSample struct {
	url string
	at  time.Time
}

// idSegment matches the part of a path that names one thing, such as the 7 in
// /orders/7/refund.
var idSegment = regexp.MustCompile(`/[^/]*[0-9][^/]*`)

func operationWithoutIDs(operation string) string { return idSegment.ReplaceAllString(operation, "/*") }

// addExecutedRequest adds an executed request. It becomes the control sample after lag, when the data that the
// service reads for its responses is sure to include it.
func (samples *knownExecutedRequests) addExecutedRequest(operation, url string, lag time.Duration) {
	if url == "" || lag == 0 {
		return
	}
	samples.mu.Lock()
	defer samples.mu.Unlock()
	kind := operationWithoutIDs(operation)
	sample := samples.byKind[kind]
	if sample == nil {
		if len(samples.byKind) >= maxOperationKinds {
			return
		}
		sample = &knownExecutedRequestPair{}
		samples.byKind[kind] = sample
	}
	if sample.promoteNextIfOldEnough(lag); sample.next.url == "" {
		sample.next = executedRequestSample{url, time.Now()}
	}
}

func (sample *knownExecutedRequestPair) promoteNextIfOldEnough(lag time.Duration) {
	if sample.next.url != "" && time.Since(sample.next.at) > lag {
		sample.current, sample.next = sample.next, executedRequestSample{}
	}
}

// sampleURLForOperation returns the URL to ask about an executed request of the same kind, or "" if none
// is known.
func (samples *knownExecutedRequests) sampleURLForOperation(operation string, lag time.Duration) string {
	samples.mu.Lock()
	defer samples.mu.Unlock()
	sample := samples.byKind[operationWithoutIDs(operation)]
	if sample == nil {
		return ""
	}
	sample.promoteNextIfOldEnough(lag)
	return sample.current.url
}

// verifyServiceKnowsSample returns an error unless the service knows a request that it has executed.
func (samples *knownExecutedRequests) verifyServiceKnowsSample(
	ctx context.Context, question client.Question, operation string, lag time.Duration,
) error {
	if question.URL = samples.sampleURLForOperation(operation, lag); question.URL == "" {
		return errors.New("the service does not know this key, " +
			"and this gateway has no executed request of the same kind yet to check that response with")
	}
	found, err := question.Ask(ctx, nil)
	if err == nil && found.Verdict != "committed" && found.Verdict != "failed" {
		err = errors.New("the service does not know this key, nor one that it certainly executed: " +
			"it is down, or the probe's path does not find all keys of the route")
	}
	return err
}
