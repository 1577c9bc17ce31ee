package reconcile

import (
	"strings"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// customerAndKey is a customer and a key, with a line break between them. Neither has one of its own.
type customerAndKey string

func newCustomerAndKey(customer, key string) customerAndKey {
	return customerAndKey(customer + "\n" + key)
}

func (c customerAndKey) customer() string { return string(c[:strings.IndexByte(string(c), '\n')]) }
func (c customerAndKey) key() string      { return string(c[strings.IndexByte(string(c), '\n')+1:]) }

// loggedRequestsOfKey summarises all requests of the log with one customer and key.
type loggedRequestsOfKey struct {
	firstLine int
	inLedger  bool
	uncertain *uncertainKeyFindings // nil unless an uncertain record matches it

	// The first request that was not refused, and the first such request on another route.
	// Each may have an effect of its own.
	accepted, acceptedElsewhere routeAndLogLine

	succeededOn *routeLedgerCoverage // the route of the first success
}

// routeAndLogLine locates a request in the log. It is zero if there is no such request.
type routeAndLogLine struct {
	route *routeLedgerCoverage
	line  int
}

func (requests *loggedRequestsOfKey) addAcceptedRequest(u routeAndLogLine) {
	switch {
	case requests.accepted.line == 0:
		requests.accepted = u
	case requests.acceptedElsewhere.line == 0 && u.route != requests.accepted.route:
		requests.acceptedElsewhere = u
	}
}

// logLineOnOtherRoute returns the line of an accepted request on another route than r, or 0.
func (requests *loggedRequestsOfKey) logLineOnOtherRoute(r *routeLedgerCoverage) int {
	if requests.accepted.route != r {
		return requests.accepted.line
	}
	return requests.acceptedElsewhere.line
}

// loggedRequest is what the log says about the request id of a record.
type loggedRequest struct {
	name     customerAndKey
	ofKey    *loggedRequestsOfKey // nil if the log lacks the id
	route    *routeLedgerCoverage
	lastLine int
	shared   bool // the log has the id with several customers, keys or routes
}

// successfulRequest is a line of the log that reports an effect.
type successfulRequest struct {
	name        customerAndKey
	ofKey       *loggedRequestsOfKey
	route       *routeLedgerCoverage
	line        int
	isUncertain bool // it has the request id of a record
}

// isSuccessStatus reports whether a guard commits a status. 307 and 308 ask for the request again.
func isSuccessStatus(status int) bool {
	return status >= 200 && status < 400 && status != 307 && status != 308
}

// isClientErrorStatus reports whether a status is a 4xx. nginx logs 499 if the caller has left.
func isClientErrorStatus(status int) bool { return status >= 400 && status < 499 }

func (rc *reconciler) readRequestLog() error {
	return outcomefile.ReadLog(rc.Log, func(request outcomefile.Request) {
		if request.Key == "" { // it was not guarded
			return
		}
		n := newCustomerAndKey(request.Customer, request.Key)
		requests := rc.requestsByKey[n]
		if requests == nil {
			requests = &loggedRequestsOfKey{firstLine: request.Line}
			rc.requestsByKey[n] = requests
		}
		on := rc.getOrAddRouteCoverage(request.Route)
		if !isClientErrorStatus(request.Status) {
			requests.addAcceptedRequest(routeAndLogLine{on, request.Line})
		}
		logged := rc.byID[request.ID]
		if logged != nil {
			logged.shared = logged.shared || logged.ofKey != nil && (logged.ofKey != requests || logged.route != on)
			logged.name, logged.ofKey, logged.route, logged.lastLine = n, requests, on, request.Line
		}
		if isSuccessStatus(request.Status) {
			rc.successes = append(rc.successes, successfulRequest{n, requests, on, request.Line, logged != nil})
		}
	})
}
