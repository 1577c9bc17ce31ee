package gateway

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"

	"github.com/onced/onced/gateway/internal/settle"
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
func (run *guardedRequestRun) describeWhyUncertain(d settle.Decision) string {
	f := run.facts
	switch {
	case d.BareRefusal:
		return f.DescribeBareRefusal(run.middleware)
	case f.End == settle.Panicked:
		return fmt.Sprintf("the handler panicked with %T", run.panicValue)
	case f.End == settle.NotExclusive:
		return "this attempt ran nothing, but an earlier one may have taken effect"
	case f.End == settle.NotSent:
		return "a redrive could not be sent, and an earlier attempt may have taken effect"
	case f.End == settle.NoResponse && errors.Is(run.upstreamCall.Failed, upstream.ErrTimeout):
		return fmt.Sprintf("timeout: no complete response within %s", run.rule.Timeout)
	case f.End == settle.NoResponse && isClosedByPeer(run.upstreamCall.Failed):
		return "no complete response: the service closed the connection"
	case f.End == settle.NoResponse:
		return fmt.Sprintf("no complete response: %T", run.upstreamCall.Failed)
	case f.End == settle.Truncated:
		return fmt.Sprintf("the response with status %d ended before its Content-Length", run.recorder.Status)
	}

	reason := fmt.Sprintf("the response had status %d", run.recorder.Status)
	switch {
	case run.rule.ActionHeader && f.Chosen == 0:
		reason += ", and " + f.WhyOutcomeIsUnclear()
	case f.Status != 0 && f.Status != run.recorder.Status:
		reason += fmt.Sprintf(", with an RPC status that stands for %d", f.Status)
	case f.Inconclusive:
		reason += ", without a conclusive RPC status"
	case f.Unrecognised != "":
		reason += ", and " + f.Unrecognised
	case f.Status/100 == 3 && len(run.rule.Success) > 0:
		reason += ", and a redirect does not match success"
	case f.SoftFailed:
		reason += ", and matched soft-fail"
	case f.Unreadable:
		reason += ", and could not be searched for soft-fail"
	}

	if d.OtherAttempt {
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
	if run.facts.End == settle.Panicked { // a proxy panics too, to abort a response that the service has cut off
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
				settle.FormatStatusRuleHint(http.StatusConflict, settle.Fail, run.middleware))
	}
	run.logger().Warn("a key is uncertain: its request may have had its effect, and will not run again until the key is resolved",
		facts...)
}

// isUnconfiguredConflictStatus reports whether a key is uncertain only because nothing says what the service's
// 409 means. A webhook must not fail by itself, because its sender reads no response.
func (run *guardedRequestRun) isUnconfiguredConflictStatus() bool {
	f := run.facts
	return f.End == settle.Responded && f.Status == http.StatusConflict && f.Chosen == 0 && !f.Redrive && !f.Inconclusive &&
		run.rule.webhookVerifier == nil && !run.rule.ActionHeader && !run.rule.settlement.HasStatusRule(f.Status)
}

// warnOfBareRefusal logs once for each route and status why keys become uncertain.
func (run *guardedRequestRun) warnOfBareRefusal() {
	run.g.warnOnce(run.rule, "a key is uncertain, because "+run.facts.DescribeBareRefusal(run.middleware))
}
