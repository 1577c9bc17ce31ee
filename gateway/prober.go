package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const (
	// firstAsk is the pause after a question that settled nothing. It doubles up to
	// longestAsk, and starts again when a caller waits for the key.
	firstAsk   = 100 * time.Millisecond
	longestAsk = 5 * time.Minute
	// askTime is how long a service may take to answer a question.
	askTime = 5 * time.Second
	// askedAtOnce is how many keys of a rule are asked about at the same time: so many
	// that callers wait for, and as many others (Probe.turns). mostPursued is how many
	// keys are asked about repeatedly; the next search finds the others.
	askedAtOnce = 8
	mostPursued = 10_000
	// ownPursued is how many keys a namespace may have pursued even then.
	ownPursued = 1_000
	// searchEvery is the shortest pause between two searches for uncertain keys. With
	// many keys a search keeps a node busy, so a gateway spends at most about
	// 1/searchShare of the time on it.
	searchEvery = 2 * time.Second
	searchShare = 20
	// probePatience is how long a caller waits for a verdict. A duplicate waits longer
	// if its rule says so.
	probePatience = 3 * time.Second
	// verdictRetry is the Retry-After for a caller that has not got a verdict yet.
	verdictRetry = 2 * time.Second
)

// prober asks services about uncertain keys, for rules with a Probe. Several gateways
// may do so at the same time.
type prober struct {
	g *Guard

	mu      sync.Mutex      // guards all below
	ctx     context.Context // nil unless Guard.Probe is running
	pursued map[doubted]*pursuit
	each    map[string]int // how many of those a namespace has
	alive   sync.WaitGroup
}

// doubted identifies an uncertain key.
type doubted struct{ namespace, key string }

// pursuit is an uncertain key whose service is asked until it is settled.
type pursuit struct {
	wake    chan struct{} // a caller waits
	ended   chan struct{}
	awaited bool // used only by its own goroutine

	record *idem.Record // valid once ended is closed; nil: the pursuit was given up
}

// Probe settles uncertain keys, for rules with a Probe, by asking the service for the
// outcome. These are the keys that this Guard has left uncertain, those that a caller
// asks for, and those of gateways that were killed, which Probe searches for. It runs
// until ctx ends. Run it once, next to the server. Without it no service is asked.
//
// Probe settles keys with Config.Prober, whose credentials need the role operator.
func (g *Guard) Probe(ctx context.Context) {
	p := &g.prober
	ctx, cancel := context.WithCancel(ctx)
	p.mu.Lock()
	p.ctx = ctx
	p.mu.Unlock()
	defer func() {
		cancel()
		p.mu.Lock()
		p.ctx = nil
		p.mu.Unlock()
		p.alive.Wait()
	}()
	var warned time.Time
	for {
		began := time.Now()
		if err := p.search(ctx); err != nil && ctx.Err() == nil && time.Since(warned) > time.Minute {
			warned = began
			g.log.Warn("searching for uncertain keys failed: keys of killed gateways stay uncertain", "cause", err)
		}
		pause := max(searchEvery, searchShare*time.Since(began))
		next := time.NewTimer(pause/2 + rand.N(pause))
		select {
		case <-next.C:
		case <-ctx.Done():
			next.Stop()
			return
		}
	}
}

// search finds uncertain keys that this gateway does not know of, because another
// gateway left them or this one has restarted.
func (p *prober) search(ctx context.Context) (failed error) {
	rules, seen := p.g.rules.Load().rules, map[*namespace]bool{}
	for i := range rules {
		ns, err := p.g.namespace(&rules[i])
		if err != nil || !rules[i].probes() || seen[ns] {
			continue
		}
		seen[ns] = true
		if err := p.searchIn(ctx, ns, rules); err != nil {
			failed = fmt.Errorf("namespace %s: %w", ns.Namespace(), err)
		}
	}
	return failed
}

func (p *prober) searchIn(ctx context.Context, ns *namespace, rules []Rule) error {
	by, err := p.g.resolver.In(ns.Namespace())
	if err != nil {
		return err
	}
	page := &idem.UncertainList{}
	for more := true; more; more = page.NextCursor != "" {
		page, err = by.Uncertain(ctx, client.UncertainRequest{Limit: 1000, Cursor: page.NextCursor, Local: true})
		if err != nil {
			return err
		}
		for _, rec := range page.Records {
			for i := range rules {
				if of, err := p.g.namespace(&rules[i]); err == nil && of == ns && rules[i].probes() && rules[i].Probe.leadsTo(rec.Probe) {
					p.pursue(ns, &rules[i], rec.Key, false)
					break
				}
			}
		}
	}
	return nil
}

var errNoRoute error = &idem.Error{Code: idem.CodeRouteNotFound}

// mayProbe returns an error if the credentials do not allow a probe to settle keys.
func (g *Guard) mayProbe(ctx context.Context, n *namespace, rules []*Rule) error {
	if !slices.ContainsFunc(rules, (*Rule).probes) {
		return nil
	}
	who, err := g.resolver.Whoami(ctx)
	if errors.Is(err, errNoRoute) {
		return nil // nodes of the previous version do not have this endpoint
	}
	if err != nil {
		return err
	}
	if who.Role != "operator" && who.Role != "admin" || !slices.Contains(who.Namespaces, "*") && !slices.Contains(who.Namespaces, n.Namespace()) {
		return &PolicyError{
			n.Namespace(), fmt.Sprintf("cannot be settled by a probe with the credentials %s, of the role %s", who.Name, who.Role),
			"--probe-token-file with a token of the role operator: onced token add NAME --role operator -n " + n.Namespace(),
		}
	}
	return nil
}

// probes reports whether the rule's service is asked about uncertain keys.
func (r *Rule) probes() bool { return r.Probe != nil && r.Mode != Observe }

// pursue asks the rule's service about a key until it is settled, and sooner if a
// caller waits for it (awaited). It returns nil if the service is not asked.
func (p *prober) pursue(ns *namespace, rule *Rule, key string, awaited bool) *pursuit {
	if !rule.probes() || key == "" {
		return nil
	}
	id := doubted{ns.Namespace(), key}
	p.mu.Lock()
	defer p.mu.Unlock()
	if q := p.pursued[id]; q != nil {
		if awaited {
			select {
			case q.wake <- struct{}{}:
			default:
			}
		}
		return q
	}
	rules := p.g.rules.Load()
	if p.ctx == nil || p.ctx.Err() != nil || !p.admits(id.namespace, awaited) || !rules.has(rule) {
		return nil
	}
	q := &pursuit{wake: make(chan struct{}, 1), ended: make(chan struct{}), awaited: awaited}
	p.pursued[id] = q
	p.each[id.namespace]++
	ctx := p.ctx
	p.alive.Go(func() {
		q.record = p.settle(ctx, q, ns, rules, rule, key)
		p.mu.Lock()
		delete(p.pursued, id)
		p.each[id.namespace]--
		p.mu.Unlock()
		close(q.ended)
	})
	return q
}

// admits reports whether another key of a namespace may be pursued. The caller holds mu.
func (p *prober) admits(namespace string, awaited bool) bool {
	most, own := mostPursued, ownPursued
	if !awaited { // keep places for new keys: some old ones may never be settled
		most, own = most/2, own/2
	}
	return len(p.pursued) < most || p.each[namespace] < own
}

// settle asks about a key until it is settled, and returns its record. It gives up when
// the rules change; the next search uses the new rules.
func (p *prober) settle(ctx context.Context, q *pursuit, ns *namespace, rules *ruleset, rule *Rule, key string) *idem.Record {
	probe := &client.Probe{
		Name: probeActor + rule.Name, FinalAfter: rule.Probe.FinalAfter, Client: p.g.resolver,
		Ask: func(ctx context.Context, rec *idem.Record) (client.Finding, error) {
			policy, err := ns.policy(ctx, p.g.alive.Go)
			if err != nil {
				return client.Finding{}, err
			}
			found, err := rule.ask(ctx, p.g.hop(rule, 0), rec, policy.limit)
			if p.g.rules.Load() != rules {
				return client.Finding{}, errors.New("the routes have changed meanwhile")
			}
			return found, err
		},
	}
	for pause, told := firstAsk, false; ctx.Err() == nil && p.g.rules.Load() == rules; pause = min(2*pause, longestAsk) {
		rec, err := q.ask(ctx, rule.Probe.turns, func(ctx context.Context) (*idem.Record, error) { return ns.Client.Probe(ctx, key, probe) })
		if err == nil {
			if rec.Resolution != nil && rec.Resolution.Actor == probe.Name {
				p.g.log.Info("an uncertain key was resolved by a probe",
					"rule", rule.Name, "namespace", ns.Namespace(), "key", digest(key), "verdict", rec.Status, "correlation", rec.CorrelationID)
			}
			return rec
		}
		if errors.Is(err, client.ErrNotFound) {
			return nil
		}
		if !told && pause > time.Second && ctx.Err() == nil { // once for each key, and only if it does not settle soon
			told = true
			correlation := ""
			if rec != nil {
				correlation = rec.CorrelationID
			}
			p.g.logOfRecord(rec).Warn("a key stays uncertain for now: the probe keeps retrying, and an operator can resolve it sooner",
				"rule", rule.Name, "namespace", ns.Namespace(), "key", digest(key), "correlation", correlation, "cause", err)
		}
		q.awaited = q.awaited && pause < probePatience
		next := time.NewTimer(pause/2 + rand.N(pause))
		select {
		case <-next.C:
		case <-q.wake:
			q.awaited, pause = true, firstAsk
			next.Reset(pause)
			<-next.C
		case <-ctx.Done():
		}
		next.Stop()
	}
	return nil
}

// ask calls probe when it is the key's turn.
func (q *pursuit) ask(ctx context.Context, turns map[bool]chan struct{}, probe func(context.Context) (*idem.Record, error)) (*idem.Record, error) {
	for {
		turn := turns[q.awaited]
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
			ctx, cancel := context.WithTimeout(ctx, 4*askTime+2*claimTimeout) // four questions at most
			defer cancel()
			return probe(ctx)
		case <-q.wake:
			q.awaited = true
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// wait returns the record of a key once it is settled, or nil if that takes longer than
// patience or the caller disconnects.
func (q *pursuit) wait(ctx context.Context, patience time.Duration) *idem.Record {
	if q == nil {
		return nil
	}
	over := time.NewTimer(patience)
	defer over.Stop()
	select {
	case <-q.ended:
		return q.record
	case <-over.C:
	case <-ctx.Done():
	}
	return nil
}

// verdict waits until the service has said what happened to an uncertain key. It
// returns nil if that takes too long or the service cannot be asked.
func (u *run) verdict(key string, patience time.Duration) *idem.Record {
	if u.call.ProbeURL == "" {
		return nil
	}
	if u.asked = u.g.prober.pursue(u.ns, u.rule, key, true); u.asked == nil {
		return nil
	}
	return u.asked.wait(u.in.r.Context(), patience)
}

// promise tells a caller when to retry if its key is uncertain and the service is being
// asked. Otherwise a person must resolve the key, which can take days.
func (u *run) promise(e *idem.Error) {
	if e.Code == idem.CodeUncertain && u.asked != nil {
		e.Detail = "the request may have had its effect, and the service is being probed: send the same request again for its outcome"
		e.RetryAfter = verdictRetry
	}
}

// told sends the service's verdict to the caller whose own request was interrupted. It
// returns false if that is not possible, for example because part of another answer has
// already been sent.
func (u *run) told(w http.ResponseWriter, ev *Event, rec *idem.Record, refuse func(int, *idem.Error)) bool {
	if rec.Attempt != u.attempt || u.rec.passing || u.thrown != nil && u.problem == nil || rec.Status != "committed" && rec.Status != "failed" {
		return false
	}
	if u.rule.sender != nil {
		w.Header().Set("Onced-Outcome", rec.Status)
		u.acknowledge(w, ev, rec, refuse)
		ev.Outcome = rec.Status
		return true
	}
	a, err := u.answerFor(rec)
	if err != nil {
		return false
	}
	ev.Outcome, ev.Status = rec.Status, a.status
	w.Header().Set("Onced-Outcome", rec.Status)
	a.write(w, u.in.r)
	return true
}

// keyOf returns the key that a refusal is about. That can be a key under an earlier
// caller rule, which blocks the requested one.
func keyOf(err error, asked string) string {
	if p, ok := errors.AsType[*idem.Error](err); ok && p.Key != "" {
		return p.Key
	}
	return asked
}
