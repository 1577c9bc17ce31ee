package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// settleWait is how long a finished answer waits until it is recorded. After that the
// caller gets it anyway, and the settlement continues in the background.
const settleWait = 3 * time.Second

// serve answers one request. unmatched handles requests without a rule.
func (g *Guard) serve(w http.ResponseWriter, r *http.Request, next, unmatched http.Handler, middleware bool) {
	began := time.Now()
	set := g.rules.Load()
	var rule *Rule
	if middleware {
		rule = set.mounted(r)
	} else {
		rule = set.match(r, r.URL.Path)
	}
	ambiguous := set.paths && !clean(r.URL.EscapedPath())
	if middleware && r.Method != "PRI" && !rule.concerns(r) && (!ambiguous || !set.mayGuard(r)) {
		g.untouched(w, withoutUpgrade(r, rule, true), rule, next)
		return
	}
	r = withoutUpgrade(r, rule, middleware)
	correlation := correlate(w, r, rule)
	if rule != nil && rule.Mode == Observe && (set.observes || clean(r.URL.EscapedPath())) {
		g.pass(w, withCorrelation(r, rule, correlation), rule, next)
		return
	}
	ev := Event{Outcome: "refused"}
	defer func() {
		ev.Duration = time.Since(began)
		g.observe(ev)
	}()
	refuse := func(status int, e *idem.Error) {
		if status == 0 {
			status = responseFor(e.Code).Status
		}
		status = rule.statusForSender(status, e)
		ev.Code, ev.Status = string(e.Code), status
		if !middleware {
			g.allowPage(w.Header(), r, rule)
		}
		set.writeProblem(w, rule, status, e, w.Header().Get(correlationHeader))
	}
	if r.Method == "PRI" { // an HTTP/2 preface on an HTTP/1.1 connection
		refuse(0, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "HTTP/2 without TLS is not supported"})
		return
	}
	if !middleware && r.ProtoMajor == 2 && rpcProtocolOf(r.Header) == nativeGRPC {
		refuse(0, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the gateway does not proxy gRPC: use gRPC-Web or Connect, or the Go middleware"})
		return
	}
	if ambiguous {
		refuse(0, ambiguousPath())
		return
	}
	if rule == nil {
		ev.Outcome, ev.Unguarded = "passed", g.unguarded(r, rule)
		unmatched.ServeHTTP(w, withCorrelation(r, rule, correlation))
		return
	}
	ev.Rule = rule.Name
	if e := rule.refuseTricks(r); e != nil {
		refuse(0, e)
		return
	}
	if !rule.takes(r) {
		ev.Outcome, ev.Unguarded = "passed", g.unguarded(r, rule)
		r = withCorrelation(r, rule, correlation)
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), ruleKey{}, rule)))
		return
	}
	g.serveGuarded(w, r, rule, next, middleware, &ev, refuse)
}

// serveGuarded answers a request whose method and path a rule guards.
func (g *Guard) serveGuarded(w http.ResponseWriter, r *http.Request, rule *Rule, next http.Handler, middleware bool, ev *Event, refuse func(int, *idem.Error)) {
	if rule.keyless(r) {
		g.passKeyless(w, r, rule, next, nil, ev)
		return
	}
	in, e := read(w, r, rule.MaxRequestBody)
	if e == nil && middleware && !in.restore() {
		g.warnOnce(rule, bodyGone)
		e = &idem.Error{Code: idem.CodeUnavailable, Detail: bodyGone}
	}
	if e != nil {
		refuse(0, e)
		return
	}
	if rule.checksCertificate(in) {
		ev.Outcome, ev.Status = "passed", http.StatusOK
		w.WriteHeader(http.StatusOK)
		return
	}
	claim, e := g.claim(in, rule, w.Header().Get(correlationHeader))
	if claim == nil && e == nil {
		g.passKeyless(w, r, rule, next, in, ev)
		return
	}
	if e == nil {
		claim.bounded = !middleware
		e = claim.address()
		ev.Shed = claim.shed
	}
	if e != nil {
		refuse(0, e)
		return
	}
	w.Header()[correlationHeader][0] = claim.call.CorrelationID // address may have replaced it
	run := &run{claim: claim, next: next, settled: make(chan bool, 2)}
	kept := rule.keptOf(run.policy.limit)
	capture := kept
	if rule.searches(r) {
		capture = evaluated
	}
	run.rec = newRecorder(w, capture, max(kept, usualLimit), rule.Timeout, middleware)
	run.rec.withheld = rule.sender != nil
	run.answer(w, ev, refuse)
	run.linger(w)
}

// untouched passes on a request that does not concern the guard. rule may be nil.
func (g *Guard) untouched(w http.ResponseWriter, r *http.Request, rule *Rule, next http.Handler) {
	began, ev := time.Now(), Event{Outcome: "passed", Unguarded: g.unguarded(r, rule)}
	if rule != nil {
		ev.Rule = rule.Name
	}
	defer func() {
		ev.Duration = time.Since(began)
		g.observe(ev)
	}()
	next.ServeHTTP(w, r)
}

func ambiguousPath() *idem.Error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the path has more than one spelling: send it without //, /./, /../, ;, \\ and encoded separators"}
}

// start runs f in another goroutine. That of a middleware is new, so that its handler
// inherits nothing from another request, such as profiler labels.
func (u *run) start(f func()) {
	if u.rec.middleware {
		u.g.alive.Go(f)
		return
	}
	u.g.alive.Add(1)
	u.g.workers.start(func() {
		defer u.g.alive.Done()
		f()
	})
}

// answer makes the call in a goroutine of its own, so that it can return as soon as the
// caller has its answer.
func (u *run) answer(w http.ResponseWriter, ev *Event, refuse func(int, *idem.Error)) {
	var out client.Outcome[jsontext.Value]
	var err error
	u.start(func() {
		defer func() { u.settled <- true }()
		ctx := spanOf(u.in.r)
		out, err = u.do(ctx, u.ns.Client, u.run)
		if !u.ran && errors.Is(err, client.ErrUncertain) && u.verdict(keyOf(err, u.call.Key), max(probePatience, u.call.Wait)) != nil {
			out, err = u.do(ctx, u.ns.Client, u.run)
		}
	})
	settled := <-u.settled
	if settled && u.late != nil {
		u.late.Stop()
	}
	ev.Upstream, ev.Proxied = u.took, u.ran && u.flight.Proxied
	if !settled { // err is still being written
		u.conclude(w, ev, false, nil, refuse)
		return
	}
	if u.ran {
		u.conclude(w, ev, true, err, refuse)
		return
	}
	if _, failed := errors.AsType[*client.FailedError](err); failed || out.Replayed {
		u.replay(w, ev, out.Record, refuse)
		return
	}
	if reportedBy(err) == Uncertain {
		err = besideAnother()
	}
	u.decline(w, ev, err, refuse)
}

// conclude answers the caller of a request that was executed. err is the error of
// client.Do if that has returned, which settled says.
func (u *run) conclude(w http.ResponseWriter, ev *Event, settled bool, err error, refuse func(int, *idem.Error)) {
	asked := u.rule.decide(u.facts).action
	u.facts.reported = reportedBy(err)
	action := u.rule.decide(u.facts).action
	if asked == Release && action == Uncertain {
		u.overtaken()
	}
	outcome := past(action)
	switch {
	case action == Uncertain:
		if rec := u.verdict(u.key, probePatience); rec != nil && u.told(w, ev, rec, refuse) {
			return
		}
		if u.asked == nil {
			u.warnDoubt(u.ns.Namespace())
		}
	case !settled:
		outcome = "unrecorded"
		u.log().Error("an outcome is known and not recorded yet: the cluster does not respond", "rule", u.rule.Name, "key", digest(u.key),
			"namespace", u.ns.Namespace(), "correlation", u.call.CorrelationID, "outcome", past(action))
	case errors.Is(err, client.ErrUnrecorded):
		outcome = "unrecorded"
		u.log().Error("an outcome is known and was not recorded", "rule", u.rule.Name, "key", digest(u.key), "cause", err)
	}
	u.give(w, ev, outcome, refuse)
}

// decline answers the caller of a request that got neither the claim nor an outcome.
func (u *run) decline(w http.ResponseWriter, ev *Event, err error, refuse func(int, *idem.Error)) {
	e := refusalOf(err)
	if ev.Shed = u.shed; u.shed {
		refuse(0, e)
		return
	}
	if e.Code == idem.CodeKeyConflict && !onlyOperationDiffers(err) {
		u.warnIgnored()
	}
	if u.rule.sender != nil {
		var rec *idem.Record
		if rec, e = u.recordBehind(e); rec != nil {
			u.acknowledge(w, ev, rec, refuse)
			return
		}
	}
	if e.Code == idem.CodeInFlight {
		e.RetryAfter = u.rule.pace.retryAfter(e.RetryAfter)
		if mark := u.outerMark(append(u.names(), e.Key)...); mark != "" {
			w.Header().Set(guardHeader, mark)
		}
	}
	u.promise(e)
	if u.in.r.Context().Err() == nil && (e.Code == idem.CodeUnavailable || e.Code == idem.CodeOverloaded || e.Code == idem.CodeUpgradeNeeded) {
		u.logRefusal("the cluster is unavailable", err)
	}
	refuse(0, e)
}

// replay sends a recorded outcome again, or says that there is one.
func (u *run) replay(w http.ResponseWriter, ev *Event, rec *idem.Record, refuse func(int, *idem.Error)) {
	if u.rule.sender != nil {
		u.acknowledge(w, ev, rec, refuse)
		return
	}
	duplicate := func(detail string) {
		refuse(0, &idem.Error{Code: idem.CodeDuplicate, Detail: detail, Key: rec.Key, Record: rec})
	}
	if u.rule.OnDuplicate == Reject {
		duplicate("the key has an outcome: " + rec.Status)
		return
	}
	a, err := u.answerFor(rec)
	if err != nil {
		duplicate("the key has an outcome (" + rec.Status + "), but no response was stored to replay")
		return
	}
	if u.respelt != nil && slashRedirect(u.respelt, a.status, a.header("Location")) {
		// It would lead back here, and the request may have run by following it.
		refuse(0, &idem.Error{Code: idem.CodeKeyConflict, Detail: "the key was used with another spelling of the path, and its response was a redirect", Key: rec.Key})
		return
	}
	if e := u.refuseOmitted(rec, a); e != nil {
		w.Header().Set("Onced-Response-Omitted", "true")
		refuse(0, e)
		return
	}
	ev.Outcome, ev.Status = "replayed", a.status
	a.write(w, u.in.r)
}

// past returns the Event.Outcome of an action.
func past(a Action) string {
	switch a {
	case Commit:
		return "committed"
	case Fail:
		return "failed"
	case Release:
		return "released"
	}
	return a.String()
}

// digest returns a key as it is logged, or "".
func digest(key string) string {
	if key == "" || isDigest(key) {
		return key // already a digest (idem.StoredKey), which can be used to find the record
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:6])
}
