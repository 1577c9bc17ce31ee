package reconcile

import (
	"regexp"
	"strings"

	"github.com/onced/onced/internal/triage"
)

// route is the evidence that the ledger covers one route for the time of its uncertain keys.
type route struct {
	name                string
	firstOpen, lastOpen int // lines of the log; 0 if the route has no uncertain key

	firstMiss             int // the line of a success that the ledger lacks
	seenBefore, seenAfter bool

	// borrows is the line of a success whose key had already succeeded on another route, as when
	// a refund has the key of its payment. A row of the ledger then says nothing about this route.
	borrows int
}

func (j *join) route(logged string) *route {
	name := routeOf(logged)
	r := j.routes[name]
	if r == nil {
		r = &route{name: strings.Clone(name)}
		j.routes[r.name] = r
	}
	return r
}

// shortWord matches a segment that may name a route even if it has a digit: p2p, mt103.
var shortWord = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9]{0,7})?$`)

// routeOf returns a logged route without its query and final slash, and with * for each id. It takes
// fewer segments for ids than triage.Pattern does, because one route must not vouch for another.
func routeOf(logged string) string {
	path, _, _ := strings.Cut(logged, "?")
	path = strings.TrimSpace(path)
	if !strings.HasSuffix(path, " /") {
		path = strings.TrimSuffix(path, "/")
	}
	segments := strings.Split(path, "/")
	for i := 1; i < len(segments); i++ {
		if !shortWord.MatchString(segments[i]) {
			segments[i] = triage.Pattern("/" + segments[i])[1:]
		}
	}
	return strings.Join(segments, "/")
}

// include notes the first and the last line of an uncertain key.
func (r *route) include(first, last int) {
	if r.firstOpen == 0 || first < r.firstOpen {
		r.firstOpen = first
	}
	r.lastOpen = max(r.lastOpen, last)
}

// proveRoutes tests the ledger with the requests whose outcome is known, and returns those
// that it lacks.
func (j *join) proveRoutes() (misses []Miss) {
	for _, s := range j.successes {
		if open := s.intent.open; open != nil && !s.ofOpen {
			open.otherSuccess = s.line
		}
		r := s.route
		if s.intent.succeededOn == nil {
			s.intent.succeededOn = r
		}
		if s.intent.succeededOn != r && r.borrows == 0 {
			r.borrows = s.line
		}
		switch {
		case r.firstOpen == 0:
		case !s.intent.inLedger:
			misses = append(misses, Miss{s.line, s.name.customer(), s.name.key(), r.name})
			if r.firstMiss == 0 {
				r.firstMiss = s.line
			}
		case s.line != s.intent.firstLine: // a replay says nothing about when the effect was
		case s.line < r.firstOpen:
			r.seenBefore = true
		case s.line > r.lastOpen:
			r.seenAfter = true
		}
	}
	return misses
}
