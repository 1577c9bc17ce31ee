package gateway

import (
	"net/http"
	"time"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// exchange is one request that the guard may refuse, with what is needed to respond to it and to report it.
// Only the server's goroutine uses it. So a guardedRequestRun gets it as an argument, and does not keep it.
type exchange struct {
	g          *Guard
	rules      *ruleset     // as they were when the request came in
	rule       *Rule        // nil: no rule matches the request
	next       http.Handler // the guarded handler, or the proxy
	middleware bool         // next is a handler of this process

	r *http.Request
	w http.ResponseWriter
	// relay is w for the service's response and its replays, which must lose the header Onced-Action.
	// serveGuarded sets it before the claim.
	relay http.ResponseWriter

	event         Event
	whoamiRefusal *whoamiRefusal // a pointer, so that the request's context does not move the exchange to the heap
}

// refuse responds with one of the guard's own errors, and the status of its code.
func (x *exchange) refuse(e *idem.Error) { x.refuseWithStatus(0, e) }

// refuseWithStatus is refuse with a status. 0 stands for that of the error's code. If the service has
// refused to identify the caller, its response takes the place of the error.
func (x *exchange) refuseWithStatus(status int, e *idem.Error) {
	if status == 0 {
		status = statusAndTitleForCode(e.Code).Status
	}
	status = x.rule.statusToTriggerWebhookRedelivery(status, e)
	x.event.Code, x.event.Status = string(e.Code), status

	if !x.middleware {
		x.g.addCORSHeaders(x.w.Header(), x.r, x.rule)
	}
	x.whoamiRefusal.copyRetryHeaders(x.w.Header())
	if x.whoamiRefusal.status != 0 {
		x.event.Status = x.whoamiRefusal.status
		x.whoamiRefusal.writeResponse(x.w)
		return
	}
	x.rules.writeProblem(x.w, x.r, x.rule, status, e, x.w.Header().Get(recording.CorrelationHeader))
}

// reportEvent reports the request, which came in at the time began.
func (x *exchange) reportEvent(began time.Time) {
	x.event.Duration = time.Since(began)
	x.g.reportEvent(x.event)
}
