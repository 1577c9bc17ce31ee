package reconcile

import (
	"strings"
	"time"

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
	firstLine    int
	otherSuccess int                   // the line of a success that does not have the request id of a record
	uncertain    *uncertainKeyFindings // nil unless the log names the customer, and an uncertain record matches it

	inLedger       bool
	ledgerCustomer string // of its last row there

	// Requests without a customer may be those of several, so any row with their key counts as theirs,
	// unless that row belongs to an uncertain record.
	withoutCustomer bool
	ledgerCustomers int // how often the customer changes in those rows, from 1
	successes       int // counted by checkLedgerCoverage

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
	records  []*uncertainRecord
}

// addLine adds a line with the id. A proxy's line without the customer agrees with the service's.
func (l *loggedRequest) addLine(n customerAndKey, requests *loggedRequestsOfKey, route *routeLedgerCoverage, line int) {
	if l.ofKey != nil {
		bothNamed := l.name.customer() != "" && n.customer() != ""
		l.shared = l.shared || l.route != route || l.name.key() != n.key() || bothNamed && l.name != n
	}
	if l.ofKey == nil || n.customer() != "" {
		l.name, l.ofKey = n, requests
	}
	l.route, l.lastLine = route, line
}

// successfulRequest is a line of the log that reports an effect.
type successfulRequest struct {
	name  customerAndKey
	ofKey *loggedRequestsOfKey
	route *routeLedgerCoverage
	line  int
	time  time.Time      // zero if the log has none
	ofID  *loggedRequest // nil unless it has the request id of a record
}

// isSuccessStatus reports whether a guard commits a status. 307 and 308 ask for the request again.
func isSuccessStatus(status int) bool {
	return status >= 200 && status < 400 && status != 307 && status != 308
}

// isClientErrorStatus reports whether a status is a 4xx. nginx logs 499 if the caller has left.
func isClientErrorStatus(status int) bool { return status >= 400 && status < 499 }

// namesCustomer reports whether a cell stands for one customer. A proxy writes a dash for none, and a
// spreadsheet's rounded number or error could stand for several.
func namesCustomer(cell string) bool {
	return normalizeForMatching(cell) != "" && !isErrorOrNullCell(cell) && !scientific.MatchString(cell)
}

func (rc *reconciler) readRequestLog() error {
	isCustomer := map[string]bool{}
	return outcomefile.ReadLog(rc.Log, func(request outcomefile.Request) {
		if request.Key == "" { // it was not guarded
			return
		}
		rc.logHasTimes = rc.logHasTimes || !request.Time.IsZero()
		if _, seen := isCustomer[request.Customer]; !seen {
			isCustomer[strings.Clone(request.Customer)] = namesCustomer(request.Customer)
		}
		if !isCustomer[request.Customer] {
			request.Customer = ""
		}

		n := newCustomerAndKey(request.Customer, request.Key)
		requests := rc.requestsByKey[n]
		if requests == nil {
			requests = &loggedRequestsOfKey{firstLine: request.Line, withoutCustomer: request.Customer == ""}
			rc.requestsByKey[n] = requests
		}
		on := rc.getOrAddRouteCoverage(request.Route)
		if !isClientErrorStatus(request.Status) {
			requests.addAcceptedRequest(routeAndLogLine{on, request.Line})
		}
		logged := rc.byID[request.ID]
		if logged != nil {
			logged.addLine(n, requests, on, request.Line)
		}
		if isSuccessStatus(request.Status) {
			rc.successes = append(rc.successes, successfulRequest{n, requests, on, request.Line, request.Time, logged})
		}
	})
}
