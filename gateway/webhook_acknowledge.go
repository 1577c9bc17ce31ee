package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// This file chooses the response to the sender of a webhook. A 2xx ends its retries, and so may a redirect that
// it follows. A 410 can disable the endpoint.

// statusToTriggerWebhookRedelivery returns the status of a guard's own error. An unknown sender gets 503 for what it
// should deliver again, because some take every 4xx as final, as Amazon SNS does. r may be nil.
func (r *Rule) statusToTriggerWebhookRedelivery(status int, e *idem.Error) int {
	if r != nil && r.isUnverifiedWebhook() && status/100 == 4 && (status == http.StatusConflict || isRetryable(e)) {
		return http.StatusServiceUnavailable
	}
	return status
}

// replaceMisleadingWebhookResponse replaces a response of the service that would mislead the sender.
func (run *guardedRequestRun) replaceMisleadingWebhookResponse(outcome string) {
	status := run.recorder.Status
	if run.problem == nil && (status/100 == 2 && outcome != "committed" || status/100 == 3 || status == http.StatusGone) {
		run.problem = run.logUnacknowledgedWebhook(fmt.Sprintf("the service returned %d, and the key is %s", status, outcome))
	}
}

func (run *guardedRequestRun) logUnacknowledgedWebhook(why string, args ...any) *idem.Error {
	run.logger().Warn("a webhook is not acknowledged", append([]any{
		"rule", run.rule.Name, "namespace", run.ns.Namespace(), "key", hashKeyForLog(run.call.Key),
		"correlation", run.call.CorrelationID, "cause", why,
	}, args...)...)
	return &idem.Error{Code: CodeNotAcknowledged, Detail: why, Key: run.call.Key}
}

// findRecordOfRefusedWebhook returns the record because of which the cluster has refused a delivery,
// if the delivery may still be acknowledged by it. Otherwise it returns the error for the sender.
func (run *guardedRequestRun) findRecordOfRefusedWebhook(refusal *idem.Error) (*idem.Record, *idem.Error) {
	switch refusal.Code {
	case idem.CodeCancelled:
		return &idem.Record{Status: "cancelled"}, nil
	case idem.CodeHeld, idem.CodeQuotaExceeded:
		return nil, run.logUnacknowledgedWebhook(refusal.Error())
	case idem.CodeKeyExpired, idem.CodeKeyConflict, idem.CodeOtherCredentials, idem.CodeDuplicate:
	default:
		return nil, refusal
	}

	ctx, cancel := context.WithTimeout(run.in.HTTP.Context(), run.g.timeouts.Load().claim)
	defer cancel()
	for _, key := range run.currentAndFormerKeys() {
		rec, err := run.ns.Get(ctx, client.GetRequest{Key: key})
		switch {
		case errors.Is(err, client.ErrNotFound):
		case err != nil:
			return nil, run.logUnacknowledgedWebhook(
				"the event's record cannot be read: "+string(errorForCaller(err).Code), "error", err)
		case rec.Status == "released":
		case rec.Operation == "" && refusal.Code != idem.CodeKeyConflict: // imported
			return rec, nil
		case rec.Operation == idem.RedactedOperation:
			return nil, run.logUnacknowledgedWebhook(
				"the event's record was redacted, so it does not show which endpoint got the event",
				"status", cmp.Or(rec.Verdict, rec.Status),
				"next", "the event does not run again: if this delivery is a copy, ignore it, and otherwise handle it by hand")

		default:
			samePath, sameQuery := run.comparePathAndQueryWithRecord(rec)
			if !samePath {
				return nil, run.logUnacknowledgedWebhook("the event's id was used with another operation")
			}
			if !sameQuery {
				return nil, run.newWebhookQueryMismatchError(rec)
			}
			if run.rule.isUnverifiedWebhook() && run.findFormerSettingsDigestInput(rec) == nil {
				return nil, run.logUnacknowledgedWebhook("the event's id was used with another body",
					"status", cmp.Or(rec.Verdict, rec.Status), "recordCorrelation", rec.CorrelationID,
					"next", run.adviceForWebhookBodyMismatch())
			}
			return rec, nil
		}
	}
	return nil, run.logUnacknowledgedWebhook(refusal.Error())
}

// acknowledgeWebhook responds to a delivery according to the record of its event.
func (run *guardedRequestRun) acknowledgeWebhook(x *exchange, rec *idem.Record) {
	resp, refusal := run.webhookAckResponse(rec)
	if refusal != nil {
		x.refuse(refusal)
		return
	}
	x.event.Outcome, x.event.Status = "replayed", resp.Status
	resp.Replay(x.relay, run.in.HTTP)
}

// webhookAckResponse returns the 2xx for a record, or why there is none.
func (run *guardedRequestRun) webhookAckResponse(rec *idem.Record) (*recording.Response, *idem.Error) {
	switch status := cmp.Or(rec.Verdict, rec.Status); {
	case status == "pending":
		return nil, &idem.Error{Code: idem.CodeInFlight, Key: rec.Key, Record: rec}
	case status == "uncertain":
		return nil, &idem.Error{Code: idem.CodeUncertain, Key: rec.Key, Record: rec}
	case status == "committed":
		switch resp, err := run.responseForReplay(rec); {
		case err != nil:
		case resp.Status/100 == 2:
			return resp, nil
		case resp.Status/100 == 3:
			return nil, run.logUnacknowledgedWebhook(
				"the recorded response is a redirect, so the event may not have been handled")
		}
	case status == "cancelled", status == "failed" && wasKeyResolvedByPerson(rec.Resolution):
	default:
		return nil, run.logUnacknowledgedWebhook("the event is recorded as " + status + ", and no operator has settled it")
	}
	return &recording.Response{Status: http.StatusOK}, nil
}

// probeActorPrefix begins the name under which a guard's probe resolves keys.
const probeActorPrefix = "gateway, probe of "

func wasKeyResolvedByPerson(r *idem.Resolution) bool {
	return r != nil && !strings.HasPrefix(r.Actor, probeActorPrefix)
}
