package gateway

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/upstream"
)

// run is one guarded request that is executed if it gets the claim.
type run struct {
	*claim
	next http.Handler
	rec  *recorder

	// settled gets true when the call has returned, and false when the settlement is late.
	// The fields below are final then.
	settled chan bool
	late    *time.Timer

	ran      bool
	key      string // key of the record
	attempt  uint32 // number of the attempt
	handling *handling
	flight   *upstream.Call
	outcome  Action
	cause    error       // reason for an outcome other than Commit
	problem  *idem.Error // what the caller gets instead of the recorded answer
	status   int         // of the problem; 0: the status of its code
	thrown   any         // the value that the handler panicked with
	took     time.Duration
	asked    *pursuit // the service is being asked about the key; nil: it is not

	redrivable bool // the outcome is uncertain, and a retry can still settle it
}

// finish starts the time that the answer waits for its settlement.
func (u *run) finish() { u.late = time.AfterFunc(settleWait, func() { u.settled <- false }) }

// run calls the handler and returns the outcome for the cluster.
func (u *run) run(ctx context.Context, a client.Attempt) (jsontext.Value, error) {
	defer u.finish()
	u.key, u.attempt = a.Key, a.Number
	u.ran, u.outcome = true, Uncertain // until the result is known
	u.flight = &upstream.Call{Body: u.in.body, Timeout: u.rule.Timeout}
	u.handling = &handling{attempt: a, mark: newMark(u.ns.Namespace(), a.Key)}
	began := time.Now()
	u.serve(ctx)
	u.took = time.Since(began)
	u.rule.pace.took(u.took)
	v, err := u.settle()
	if u.rule.RedriveFor > 0 {
		err = u.redriven(err)
	}
	if u.outcome == Commit && u.rule.Probe != nil {
		u.rule.Probe.done.saw(u.call.Operation, u.call.ProbeURL, u.rule.Probe.FinalAfter)
	}
	u.cause = err
	u.setTTL(a)
	return v, err
}

// settle decides what happens to the key.
func (u *run) settle() (jsontext.Value, error) {
	f := u.flight
	switch {
	case u.thrown != nil && f.Failed == nil:
		if err, ok := u.thrown.(error); ok && u.rec.status == 0 {
			return nil, fmt.Errorf("the handler panicked: %w", err) // Do looks for NotStarted and Failed
		}
		return nil, fmt.Errorf("the handler panicked: %v", u.thrown)
	case upstream.Unsent(f.Failed):
		u.outcome = Release
		u.problem = &idem.Error{Code: CodeUpstreamUnreachable, Detail: "nothing was sent: the upstream cannot be reached; the key was given back", RetryAfter: time.Second}
		return nil, client.NotStarted(f.Failed)
	case f.Failed != nil:
		u.status = http.StatusBadGateway
		if errors.Is(f.Failed, upstream.ErrTimeout) {
			u.status = http.StatusGatewayTimeout
		}
		u.problem = &idem.Error{Code: idem.CodeUncertain, Detail: "the request was sent and no whole answer came back: it may have had its effect; it will not be sent again"}
		return nil, f.Failed
	case u.rec.status == 0:
		u.rec.WriteHeader(http.StatusOK)
	}
	if u.rec.cut() {
		u.status, u.problem = http.StatusBadGateway, &idem.Error{Code: idem.CodeUncertain, Detail: "the answer ended before its Content-Length"}
		return nil, io.ErrUnexpectedEOF
	}
	status := u.rec.status
	if u.blockedItself() {
		u.outcome = Release
		u.g.warnOnce(u.rule, "two guards in a row claim the same key, so nothing runs: use one guard, or two namespaces", "namespace", u.ns.Namespace())
		return nil, client.Unbound(errors.New("a second guard has refused the request"))
	}
	u.rec.sniff()
	if u.outcome = Action(u.handling.action.Load()); u.outcome == 0 {
		u.outcome = u.rule.judge(u.request(), &u.rec.captured)
	}
	switch u.outcome {
	case Release:
		return nil, givenBack(u.request(), &u.rec.captured)
	case Commit:
		return u.record(), nil
	case Fail:
		return nil, client.FailedWith(fmt.Sprintf("http_%d", status), fmt.Errorf("the answer was %d", status), u.record())
	}
	return nil, fmt.Errorf("the answer was %d", status)
}

// record returns the answer as it is stored.
func (u *run) record() jsontext.Value {
	kept := u.rule.keptOf(u.policy.limit)
	body := u.rec.body.Bytes()
	whole := u.rec.whole() && u.rec.size <= kept
	return encode(u.rec.status, keptHeaders(u.rec.sent, u.rule.Headers), body, whole, u.policy.limit)
}

// give sends the result of the run to the caller.
func (u *run) give(w http.ResponseWriter, ev *Event, outcome string, refuse func(int, *idem.Error)) {
	ev.Outcome = outcome
	if u.thrown != nil && u.problem == nil {
		panic(u.thrown)
	}
	if u.rule.sender != nil {
		u.withhold(outcome)
	}
	if u.problem != nil {
		if u.rec.passing {
			panic(http.ErrAbortHandler) // the caller must notice that the answer is incomplete
		}
		u.problem.Key = u.key
		u.promise(u.problem)
		w.Header().Set("Onced-Outcome", outcome)
		refuse(u.status, u.problem)
		return
	}
	if !u.rec.passing {
		w.Header().Set("Onced-Outcome", outcome)
	}
	ev.Status = u.rec.status
	u.rec.finish()
}

// warnDoubt logs one line for each key that stays uncertain.
func (u *run) warnDoubt(namespace string) {
	cause := u.cause
	if u.thrown != nil {
		cause = fmt.Errorf("the handler panicked: %v", u.thrown)
	}
	if u.redrivable {
		u.g.log.Info("a key is in doubt, and a retry of its caller can settle it", "rule", u.rule.Name, "namespace", namespace,
			"key", digest(u.key), "correlation", u.call.CorrelationID, "cause", cause, "until", u.handling.attempt.RedriveUntil)
		return
	}
	u.g.log.Warn("a key is in doubt: its request may have had its effect, and will not be run again until somebody says what happened",
		"rule", u.rule.Name, "namespace", namespace, "key", digest(u.key), "correlation", u.call.CorrelationID, "cause", cause,
		"next", "onced uncertain -n "+namespace+" -o json shows the key with this correlationId; "+
			"onced key get tells more of it; look in the service what became of it, then say so with onced resolve")
}

// ttlHeader is the header with which a service sets how long its answer is replayed.
// The gateway does not pass it on.
const ttlHeader = "Onced-Ttl"

// setTTL applies the ttl in the answer. If it is malformed, that is logged and the
// default ttl applies: the request has already taken effect.
func (u *run) setTTL(a client.Attempt) {
	if u.rec.ttl == "" {
		return
	}
	ttl, err := idem.ParseDuration("Onced-TTL", u.rec.ttl, time.Millisecond, maxTTL)
	if err != nil {
		u.g.log.Warn("the header Onced-TTL of an answer is malformed: its outcome is replayed for the usual time", "rule", u.rule.Name, "cause", err)
		return
	}
	a.SetTTL(ttl)
}
