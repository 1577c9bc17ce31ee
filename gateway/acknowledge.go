package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// What the sender of a webhook is told. A 2xx ends its retries, and so may a redirect that
// it follows. A 410 can disable the endpoint.

// deliveryAction returns the action for a status without a rule. Nothing fails by itself:
// nobody reads the answer, so the event would be lost unnoticed.
func deliveryAction(status int) Action {
	if a := defaultActions(status); a == Release || status/100 == 2 {
		return a
	}
	return Uncertain
}

// statusForSender returns the status of a guard's own error. An unknown sender gets 503 for what it
// should deliver again, because some take every 4xx as final, as Amazon SNS does. r may be nil.
func (r *Rule) statusForSender(status int, e *idem.Error) int {
	if r != nil && r.unverified() && status/100 == 4 && (status == http.StatusConflict || retryable(e)) {
		return http.StatusServiceUnavailable
	}
	return status
}

// withhold replaces an answer of the service that would mislead the sender.
func (u *run) withhold(outcome string) {
	status := u.rec.status
	if u.problem == nil && (status/100 == 2 && outcome != "committed" || status/100 == 3 || status == http.StatusGone) {
		u.problem = u.unacknowledged(fmt.Sprintf("the service returned %d, and the key is %s", status, outcome))
	}
}

func (u *run) unacknowledged(why string, args ...any) *idem.Error {
	u.log().Warn("a webhook is not acknowledged", append([]any{
		"rule", u.rule.Name, "namespace", u.ns.Namespace(), "key", digest(u.call.Key), "correlation", u.call.CorrelationID, "cause", why,
	}, args...)...)
	return &idem.Error{Code: CodeNotAcknowledged, Detail: why, Key: u.call.Key}
}

// recordBehind returns the record that has refused a delivery, and that may settle it
// all the same. Otherwise it returns what the sender is told.
func (u *run) recordBehind(refusal *idem.Error) (*idem.Record, *idem.Error) {
	switch refusal.Code {
	case idem.CodeCancelled:
		return &idem.Record{Status: "cancelled"}, nil
	case idem.CodeHeld, idem.CodeQuotaExceeded:
		return nil, u.unacknowledged(refusal.Error())
	case idem.CodeKeyExpired, idem.CodeKeyConflict, idem.CodeOtherCredentials, idem.CodeDuplicate:
	default:
		return nil, refusal
	}
	ctx, cancel := context.WithTimeout(u.in.r.Context(), claimTimeout)
	defer cancel()
	for _, key := range u.names() {
		rec, err := u.ns.Get(ctx, client.GetRequest{Key: key})
		switch {
		case errors.Is(err, client.ErrNotFound):
		case err != nil:
			return nil, u.unacknowledged("the event's record cannot be read: "+string(refusalOf(err).Code), "error", err)
		case rec.Status == "released":
		case rec.Operation == "" && refusal.Code != idem.CodeKeyConflict: // imported
			return rec, nil
		default:
			samePath, sameQuery := u.compareEndpoint(rec.Operation)
			if !samePath {
				return nil, u.unacknowledged("the event's id was used with another operation")
			}
			if !sameQuery {
				return nil, u.otherQuery(rec)
			}
			if u.rule.unverified() && u.requestWithDigest(rec.RequestHash) == nil {
				return nil, u.unacknowledged("the event's id was used with another body", "status", cmp.Or(rec.Verdict, rec.Status), "recordCorrelation", rec.CorrelationID,
					"next", u.otherBodyAdvice())
			}
			return rec, nil
		}
	}
	return nil, u.unacknowledged(refusal.Error())
}

// acknowledge answers a delivery by the record of its event.
func (u *run) acknowledge(w http.ResponseWriter, ev *Event, rec *idem.Record, refuse func(int, *idem.Error)) {
	a, refusal := u.receipt(rec)
	if refusal != nil {
		refuse(0, refusal)
		return
	}
	ev.Outcome, ev.Status = "replayed", a.status
	a.write(w, u.in.r)
}

// receipt returns the 2xx for a record, or why there is none.
func (u *run) receipt(rec *idem.Record) (*answer, *idem.Error) {
	switch status := cmp.Or(rec.Verdict, rec.Status); {
	case status == "pending":
		return nil, &idem.Error{Code: idem.CodeInFlight, Key: rec.Key, Record: rec}
	case status == "uncertain":
		return nil, &idem.Error{Code: idem.CodeUncertain, Key: rec.Key, Record: rec}
	case status == "committed":
		switch a, err := u.answerFor(rec); {
		case err != nil:
		case a.status/100 == 2:
			return a, nil
		case a.status/100 == 3:
			return nil, u.unacknowledged("the recorded response is a redirect, so the event may not have been handled")
		}
	case status == "cancelled", status == "failed" && byPerson(rec.Resolution):
	default:
		return nil, u.unacknowledged("the event is recorded as " + status + ", and no operator has settled it")
	}
	return &answer{status: http.StatusOK}, nil
}

// probeActor begins the name under which a guard's probe resolves keys.
const probeActor = "gateway, probe of "

func byPerson(r *idem.Resolution) bool { return r != nil && !strings.HasPrefix(r.Actor, probeActor) }
