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
	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/idem"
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
	key      string          // key of the record
	attempt  uint32          // number of the attempt
	span     context.Context // has the trace span of the attempt
	handling *handling
	flight   *upstream.Call
	facts    facts
	cause    error       // reason for an outcome other than Commit
	problem  *idem.Error // what the caller gets instead of the recorded answer
	status   int         // of the problem; 0: the status of its code
	thrown   any         // the value that the handler panicked with
	took     time.Duration
	asked    *pursuit // the service is being asked about the key; nil: it is not

	omitted    bool // the response is too large to be recorded with its body
	redrivable bool // the outcome is uncertain, and a retry can still settle it
}

// finish starts the time that the answer waits for its settlement.
func (u *run) finish() { u.late = time.AfterFunc(settleWait, func() { u.settled <- false }) }

// run calls the handler and returns the outcome for the cluster.
func (u *run) run(ctx context.Context, a client.Attempt) (jsontext.Value, error) {
	defer u.finish()
	u.key, u.attempt, u.span = a.Key, a.Number, ctx
	u.ran, u.facts.end = true, noResponse // until the result is known
	u.flight = &upstream.Call{Body: u.in.body, Timeout: u.rule.Timeout}
	u.handling = &handling{attempt: a, mark: newMark(u.ns.Namespace(), a.Key)}
	began := time.Now()
	u.serve(ctx)
	u.took = time.Since(began)
	u.rule.pace.took(u.took)
	u.facts = u.gather()
	d := u.rule.decide(u.facts)
	u.status, u.problem = u.failure(d)
	if u.facts.end == blocked {
		u.g.warnOnce(u.rule, "two guards in a row claim the same key, so nothing runs: use one guard, or two namespaces", "namespace", u.ns.Namespace())
	}
	u.warnRelease(d)
	if u.rule.RedriveFor > 0 {
		u.offerRedrive(d)
	}
	if d.action == Commit && u.rule.Probe != nil {
		u.rule.Probe.done.saw(u.call.Operation, u.call.ProbeURL, u.rule.Probe.FinalAfter)
	}
	v, err := u.settlement(d)
	u.cause = err
	u.setTTL(a)
	return v, err
}

// gather returns the facts of the call that has just ended.
func (u *run) gather() facts {
	failed := u.flight.Failed
	if u.thrown == nil && failed == nil && u.rec.status == 0 {
		u.rec.WriteHeader(http.StatusOK)
	}
	var f facts
	switch {
	case upstream.Unsent(failed):
		f.end = notSent
	case failed != nil:
		f.end = noResponse
	case u.thrown != nil:
		f.end = panicked
	case u.rec.cut():
		f.end = cutShort
	case u.blockedItself():
		f.end = blocked
	default:
		u.rec.sniff()
		f = u.rule.factsOf(u.request(), &u.rec.captured, u.trailers())
		f.chosen = Action(u.handling.action.Load())
	}
	f.redrive = u.handling.attempt.Redrives > 0
	return f
}

// failure returns the error that the caller gets if there is no response to pass on, and
// its status. 0 stands for the status of the error's code.
func (u *run) failure(d decision) (int, *idem.Error) {
	uncertain := func(detail string) *idem.Error { return &idem.Error{Code: idem.CodeUncertain, Detail: detail} }
	switch end := u.facts.end; {
	case end == notSent && d.otherAttempt:
		return http.StatusBadGateway, uncertain("the upstream cannot be reached, and an earlier attempt may have had its effect")
	case end == notSent:
		return 0, &idem.Error{Code: CodeUpstreamUnreachable, Detail: "nothing was sent: the upstream cannot be reached; the key was released", RetryAfter: time.Second}
	case end == cutShort:
		return http.StatusBadGateway, uncertain("the response ended before its Content-Length")
	case end == noResponse:
		status := http.StatusBadGateway
		if errors.Is(u.flight.Failed, upstream.ErrTimeout) {
			status = http.StatusGatewayTimeout
		}
		return status, uncertain("the request was sent, but no complete response came back: it may have had its effect; it will not be sent again")
	}
	return 0, nil
}

// settlement returns what makes client.Do carry out a decision.
func (u *run) settlement(d decision) (jsontext.Value, error) {
	switch d.action {
	case Commit:
		return u.record(), nil
	case Release:
		return nil, d.release(u.reason(d))
	case Fail:
		err := client.FailedWith(fmt.Sprintf("http_%d", u.facts.status), u.reason(d), u.record())
		if d.allAttempts {
			err = client.AllAttempts(err)
		}
		return nil, err
	}
	return nil, doubt{u.reason(d), u.doubtReason(d)}
}

// release marks err so that client.Do releases the key.
func (d decision) release(err error) error {
	if d.unbound {
		return client.Unbound(err)
	}
	return client.NotStarted(err)
}

// reason returns why the key is not committed.
func (u *run) reason(d decision) error {
	switch end := u.facts.end; {
	case end == panicked:
		if err, ok := u.thrown.(error); ok && u.rec.status == 0 {
			return fmt.Errorf("the handler panicked: %w", err) // Do looks for NotStarted and Failed
		}
		return fmt.Errorf("the handler panicked: %v", u.thrown)
	case end == notSent && d.otherAttempt:
		return fmt.Errorf("a redrive was not sent: %w", u.flight.Failed)
	case end == notSent, end == noResponse:
		return u.flight.Failed
	case end == cutShort:
		return io.ErrUnexpectedEOF
	case d.otherAttempt:
		return fmt.Errorf("the response to a redrive was %d, which says nothing about earlier attempts", u.rec.status)
	case end == blocked:
		return errors.New("a second guard has refused the request")
	}
	return fmt.Errorf("the response was %d", u.facts.status)
}

// reportedBy returns what an error of client.Do says has become of the key, or 0.
func reportedBy(err error) Action {
	switch err.(type) {
	case *client.NotStartedError:
		return Release
	case *client.FailedError:
		return Fail
	case *client.UncertainError:
		return Uncertain
	}
	return 0
}

// trailers returns the trailers of the response. A handler that has sealed its response
// has none, and may still be writing to its headers.
func (u *run) trailers() http.Header {
	if u.rec.sealed {
		return nil
	}
	return trailersIn(u.rec.head, u.rec.header)
}

// record returns the answer as it is stored.
func (u *run) record() jsontext.Value {
	headers := keptWithTrailers(u.rec.sent, u.trailers(), u.rule.Headers)
	whole := u.rec.whole() && u.rec.size <= u.rule.keptOf(u.policy.limit)
	v, hasBody := encode(u.rec.status, headers, u.rec.body.Bytes(), whole, u.policy.limit)
	if !hasBody && !u.rule.StatusOnly && u.rule.sender == nil { // the sender of a webhook reads only the status
		u.warnOmitted()
	}
	return v
}

// give sends the result of the run to the caller.
func (u *run) give(w http.ResponseWriter, ev *Event, outcome string, refuse func(int, *idem.Error)) {
	ev.Outcome, ev.Omitted = outcome, u.omitted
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
		u.log().Warn("the Onced-TTL header of a response is malformed: the default ttl applies", "rule", u.rule.Name, "cause", err)
		return
	}
	a.SetTTL(ttl)
}
