package gateway

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"syscall"

	"github.com/onced/onced/gateway/internal/upstream"
)

// doubt is the error of a run whose key may become uncertain, with the reason for its record.
type doubt struct {
	error
	reason string
}

func (d doubt) Unwrap() error { return d.error }

// DoubtReason is what client.Do records.
func (d doubt) DoubtReason() string { return d.reason }

// doubtReason says what came back. It never has the text of an error or a body, which may contain
// secrets.
func (u *run) doubtReason(d decision) string {
	f := u.facts
	switch {
	case f.end == panicked:
		return fmt.Sprintf("the handler panicked with %T", u.thrown)
	case f.end == notSent:
		return "a redrive could not be sent, and an earlier attempt may have taken effect"
	case f.end == noResponse && errors.Is(u.flight.Failed, upstream.ErrTimeout):
		return fmt.Sprintf("timeout: no complete response within %s", u.rule.Timeout)
	case f.end == noResponse && closedByPeer(u.flight.Failed):
		return "no complete response: the service closed the connection"
	case f.end == noResponse:
		return fmt.Sprintf("no complete response: %T", u.flight.Failed)
	case f.end == cutShort:
		return fmt.Sprintf("the response with status %d ended before its Content-Length", u.rec.status)
	}
	reason := fmt.Sprintf("the response had status %d", u.rec.status)
	switch {
	case f.status != 0 && f.status != u.rec.status:
		reason += fmt.Sprintf(", with an RPC status that stands for %d", f.status)
	case f.inconclusive:
		reason += ", without a conclusive RPC status"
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

func closedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// warnDoubt logs one line for each key that stays uncertain.
func (u *run) warnDoubt(namespace string) {
	cause := u.cause
	if u.thrown != nil {
		cause = fmt.Errorf("the handler panicked: %v", u.thrown)
	}
	facts := []any{"rule", u.rule.Name, "namespace", namespace, "key", digest(u.key), "correlation", u.call.CorrelationID, "cause", cause}
	if u.redrivable {
		u.log().Info("a key is uncertain, and its caller's retry can settle it", append(facts, "until", u.handling.attempt.RedriveUntil)...)
		return
	}
	facts = append(facts, "next", "onced uncertain -n "+namespace+" -o json shows the key with this correlationId; "+
		"onced key get shows its details; check its outcome in the service, then record it with onced resolve")
	if u.ordinaryConflict() {
		facts = append(facts, "setting", "if the service responds with 409 only when it refuses a request for good and without effect, "+
			"and never to a repeat of a request that has run or is running, set "+u.statusSetting(http.StatusConflict, Fail))
	}
	u.log().Warn("a key is uncertain: its request may have had its effect, and will not run again until the key is resolved", facts...)
}

// ordinaryConflict reports whether a key is uncertain only because nothing says what the service's
// 409 means. A webhook must not fail by itself, because its sender reads no response.
func (u *run) ordinaryConflict() bool {
	f := u.facts
	return f.end == responded && f.status == http.StatusConflict && f.chosen == 0 && !f.redrive && !f.inconclusive &&
		u.rule.sender == nil && !u.rule.namesStatus(f.status)
}

// namesStatus reports whether the rule says what a status does, alone or with its class.
func (r *Rule) namesStatus(status int) bool {
	return slices.ContainsFunc(r.Statuses, func(s StatusRule) bool { return s.Status == status || s.Status == status/100 })
}

// statusSetting returns the setting that gives a status an action, as this kind of guard spells it.
func (u *run) statusSetting(status int, a Action) string {
	setting := fmt.Sprintf(`status = ["%d=%s"]`, status, a)
	if u.rec.middleware {
		return setting + " (Rule.Statuses)"
	}
	return setting
}
