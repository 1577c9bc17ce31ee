package reconcile

import (
	"strings"

	"github.com/onced/onced/cmd/onced/internal/outcomefile"
)

// name is a customer and a key, with a line break between them. Neither has one of its own.
type name string

func nameOf(customer, key string) name { return name(customer + "\n" + key) }

func (n name) customer() string { return string(n[:strings.IndexByte(string(n), '\n')]) }
func (n name) key() string      { return string(n[strings.IndexByte(string(n), '\n')+1:]) }

// intent is all requests of the log with one customer and key.
type intent struct {
	firstLine int
	inLedger  bool
	open      *finding // nil unless a record is tied to it

	// The first request that was not refused, and the first such request on another route.
	// Each may have an effect of its own.
	admitted, elsewhere use

	succeededOn *route // the first
}

// use is a line of the log. It is zero if there is no such line.
type use struct {
	route *route
	line  int
}

func (in *intent) admit(u use) {
	switch {
	case in.admitted.line == 0:
		in.admitted = u
	case in.elsewhere.line == 0 && u.route != in.admitted.route:
		in.elsewhere = u
	}
}

// lineOff returns the line of an admitted request on another route than r, or 0.
func (in *intent) lineOff(r *route) int {
	if in.admitted.route != r {
		return in.admitted.line
	}
	return in.elsewhere.line
}

// requestID is what the log says about the request id of a record.
type requestID struct {
	name     name
	intent   *intent // nil if the log lacks the id
	route    *route
	lastLine int
	shared   bool // by several intents or routes
}

// success is a line of the log that reports an effect.
type success struct {
	name   name
	intent *intent
	route  *route
	line   int
	ofOpen bool // it has the request id of a record
}

// succeeded reports whether a guard commits a status. 307 and 308 ask for the request again.
func succeeded(status int) bool {
	return status >= 200 && status < 400 && status != 307 && status != 308
}

// refused reports whether a status is a 4xx. nginx logs 499 if the caller has left.
func refused(status int) bool { return status >= 400 && status < 499 }

func (j *join) readLog() error {
	return outcomefile.ReadLog(j.Log, func(request outcomefile.Request) {
		if request.Key == "" { // it was not guarded
			return
		}
		n := nameOf(request.Customer, request.Key)
		in := j.intents[n]
		if in == nil {
			in = &intent{firstLine: request.Line}
			j.intents[n] = in
		}
		on := j.route(request.Route)
		if !refused(request.Status) {
			in.admit(use{on, request.Line})
		}
		id := j.byID[request.ID]
		if id != nil {
			id.shared = id.shared || id.intent != nil && (id.intent != in || id.route != on)
			id.name, id.intent, id.route, id.lastLine = n, in, on, request.Line
		}
		if succeeded(request.Status) {
			j.successes = append(j.successes, success{n, in, on, request.Line, id != nil})
		}
	})
}
