package gateway

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"

	"github.com/onced/onced/gateway/internal/upstream"
)

// doubtError is the error of a run whose key may become uncertain, with the reason for its record.
type doubtError struct {
	error
	reason  string
	unbound bool
}

func (d doubtError) Unwrap() error { return d.error }

// DoubtReason is what client.Do records.
func (d doubtError) DoubtReason() string { return d.reason }

// DoubtUnbinds is what client.Do sends as DoubtRequest.Unbound.
func (d doubtError) DoubtUnbinds() bool { return d.unbound }

// describeWhyUncertain says what came back. It never has the text of an error or a body, which may contain
// secrets.
func (run *guardedRequestRun) describeWhyUncertain(d settleDecision) string {
	f := run.facts
	switch {
	case d.bareRefusal:
		return f.describeBareRefusal(run.middleware)
	case f.end == panicked:
		return fmt.Sprintf("the handler panicked with %T", run.panicValue)
	case f.end == notExclusive:
		return "this attempt ran nothing, but an earlier one may have taken effect"
	case f.end == notSent:
		return "a redrive could not be sent, and an earlier attempt may have taken effect"
	case f.end == noResponse && errors.Is(run.upstreamCall.Failed, upstream.ErrTimeout):
		return fmt.Sprintf("timeout: no complete response within %s", run.rule.Timeout)
	case f.end == noResponse && isClosedByPeer(run.upstreamCall.Failed):
		return "no complete response: the service closed the connection"
	case f.end == noResponse:
		return fmt.Sprintf("no complete response: %T", run.upstreamCall.Failed)
	case f.end == truncated:
		return fmt.Sprintf("the response with status %d ended before its Content-Length", run.recorder.Status)
	}

	reason := fmt.Sprintf("the response had status %d", run.recorder.Status)
	switch {
	case run.rule.ActionHeader && f.chosen == 0:
		reason += ", and " + f.whyOutcomeIsUnclear()
	case f.status != 0 && f.status != run.recorder.Status:
		reason += fmt.Sprintf(", with an RPC status that stands for %d", f.status)
	case f.inconclusive:
		reason += ", without a conclusive RPC status"
	case f.unrecognised != "":
		reason += ", and " + f.unrecognised
	case f.status/100 == 3 && len(run.rule.Success) > 0:
		reason += ", and a redirect does not match success"
	case f.softFailed:
		reason += ", and matched soft-fail"
	case f.unreadable:
		reason += ", and could not be searched for soft-fail"
	}

	if d.otherAttempt {
		reason += "; a redrive says nothing about earlier attempts"
	}
	return reason
}

func isClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// warnUncertainKey logs one line for each key that stays uncertain.
func (run *guardedRequestRun) warnUncertainKey(namespace string) {
	cause := run.cause
	if run.facts.end == panicked { // a proxy panics too, to abort a response that the service has cut off
		cause = fmt.Errorf("the handler panicked: %v", run.panicValue)
	}
	facts := []any{
		"rule", run.rule.Name, "namespace", namespace, "key", hashKeyForLog(run.key),
		"correlation", run.call.CorrelationID, "cause", cause,
	}
	if run.redrivable {
		run.logger().Info("a key is uncertain, and its caller's retry can settle it",
			append(facts, "until", run.handlerCall.attempt.RedriveUntil)...)
		return
	}
	facts = append(facts, "next", "onced uncertain -n "+namespace+" -o json shows the key with this correlationId; "+
		"onced key get shows its details; check its outcome in the service, then record it with onced resolve")
	if run.isUnconfiguredConflictStatus() {
		facts = append(facts, "setting",
			"if the service responds with 409 only when it refuses a request for good and without effect, "+
				"and never to a repeat of a request that has run or is running, set "+
				formatStatusRuleHint(http.StatusConflict, settleFail, run.middleware))
	}
	run.logger().Warn("a key is uncertain: its request may have had its effect, and will not run again until the key is resolved",
		facts...)
}

// isUnconfiguredConflictStatus reports whether a key is uncertain only because nothing says what the service's
// 409 means. A webhook must not fail by itself, because its sender reads no response.
func (run *guardedRequestRun) isUnconfiguredConflictStatus() bool {
	f := run.facts
	return f.end == responded && f.status == http.StatusConflict && f.chosen == 0 && !f.redrive && !f.inconclusive &&
		run.rule.webhookVerifier == nil && !run.rule.ActionHeader && !run.rule.settlement.hasStatusRule(f.status)
}

// warnOfBareRefusal logs once for each route and status why keys become uncertain.
func (run *guardedRequestRun) warnOfBareRefusal() {
	run.g.warnOnce(run.rule, "a key is uncertain, because "+run.facts.describeBareRefusal(run.middleware))
}
