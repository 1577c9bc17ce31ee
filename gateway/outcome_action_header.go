package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
)

// On a rule with ActionHeader, the service names the outcome in a header of its response. Any response
// that names none leaves the key uncertain, and nothing but an operator may free that key.

// namedAction is what the recording.ActionHeader of a response asks for.
type namedAction struct {
	action  Action // 0: the response names no valid action
	unbound bool   // with Release: the next request with the key may be a different one
}

// validateActionHeader refuses the settings that would settle a key in another way.
func (r *Rule) validateActionHeader() error {
	if !r.ActionHeader {
		return nil
	}

	var conflicts, remedies []string
	for _, s := range []struct {
		name, cleared string
		isSet         bool
	}{
		{"preset", `""`, r.Webhook != nil},
		{"status", "[]", len(r.Statuses) > 0},
		{"soft-fail", "[]", len(r.SoftFail) > 0},
		{"success", "[]", len(r.Success) > 0},
		{"probe", `""`, r.Probe != nil && r.Probe.URL != ""},
		{"redrive-for", `"0s"`, r.RedriveFor != 0},
	} {
		if s.isSet {
			conflicts, remedies = append(conflicts, s.name), append(remedies, s.name+" = "+s.cleared)
		}
	}
	if conflicts == nil {
		return nil
	}
	return errors.New("action-header: only the header " + recording.ActionHeader + " or an operator may settle this route's keys, " +
		"so remove " + strings.Join(conflicts, " and ") + ". To clear what the route inherits from above the routes, " +
		"a flag or a variable, write in the route: " + strings.Join(remedies, " and "))
}

// readActionHeader returns the action that a response names, or why it names none. A trailer cannot name
// the action, but it can contradict the header.
func readActionHeader(head, trailers http.Header) (named namedAction, whyNone string) {
	values := actionHeaderValues(head)
	if values == nil && head["Idempotent-Replayed"] != nil {
		return named, "it has no header " + recording.ActionHeader + ", which a second guard may have stripped"
	}
	if values == nil {
		return named, "it has no header " + recording.ActionHeader
	}

	values = slices.Compact(append(values, actionHeaderValues(trailers)...))
	switch {
	case len(values) > 1:
		return named, fmt.Sprintf("its header %s has different values, %+.24q and %+.24q", recording.ActionHeader, values[0], values[1])
	case values[0] == "unbound":
		return namedAction{action: Release, unbound: true}, ""
	case named.action.UnmarshalText([]byte(values[0])) != nil:
		return named, fmt.Sprintf("its header %s is %+.24q, and not commit, fail, release, uncertain or unbound", recording.ActionHeader, values[0])
	}
	return named, ""
}

// warnIfActionHeaderIsIgnored logs once for each rule that its service names outcomes in vain. The header is
// stripped, so nothing else would show a setting that was forgotten.
func (g *Guard) warnIfActionHeaderIsIgnored(r *Rule, head http.Header) {
	if !r.ActionHeader && head[recording.ActionHeader] != nil {
		g.warnOnce(r, "the service sends "+recording.ActionHeader+", but this route ignores that header, and settles each key by its status",
			"next", "if the service names every outcome of this route, set action-header = true (Rule.ActionHeader in Go)")
	}
}

// actionHeaderValues returns all values of the recording.ActionHeader. Servers may join the lines of a header with commas.
func actionHeaderValues(h http.Header) (values []string) {
	for name, lines := range h {
		if !strings.EqualFold(name, recording.ActionHeader) {
			continue
		}
		for _, line := range lines {
			for value := range strings.SplitSeq(line, ",") {
				values = append(values, strings.Trim(value, " \t"))
			}
		}
	}
	return values
}

// deleteActionHeader deletes the recording.ActionHeader in every spelling, and also as a trailer.
func deleteActionHeader(h http.Header) {
	for name := range h {
		if len(name) >= len(recording.ActionHeader) && isSameHeaderName(strings.TrimPrefix(name, http.TrailerPrefix), recording.ActionHeader) {
			delete(h, name)
		}
	}
}

// actionHeaderStripper keeps the recording.ActionHeader from the caller, who could be another service that passes on
// its headers. net/http reads the trailers after the handler has returned, so defer deleteActionHeader too.
type actionHeaderStripper struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter. The guard and the proxy call it before each body.
func (s actionHeaderStripper) WriteHeader(status int) {
	deleteActionHeader(s.Header())
	s.ResponseWriter.WriteHeader(status)
}

// Unwrap implements what http.ResponseController needs.
func (s actionHeaderStripper) Unwrap() http.ResponseWriter { return s.ResponseWriter }
