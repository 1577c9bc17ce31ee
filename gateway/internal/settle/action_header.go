package settle

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
)

// On a rule with ActionHeader, the service names the outcome in a header of its response. Any response
// that names none leaves the key uncertain, and nothing but an operator may free that key.

// namedAction is what the header Onced-Action of a response asks for.
type namedAction struct {
	action  Action // 0: the response names no valid action
	unbound bool   // with Release: the next request with the key may be a different one
}

// ReadActionHeader adds to the facts which action the response names. Call it only under a policy with ActionHeader.
func (f *Facts) ReadActionHeader(head, trailers http.Header) {
	f.named, f.whyNoneNamed = parseActionHeader(head, trailers)
}

// parseActionHeader returns the action that a response names, or why it names none. A trailer cannot name
// the action, but it can contradict the header.
func parseActionHeader(head, trailers http.Header) (named namedAction, whyNone string) {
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
	}

	action, ok := ParseAction(values[0])
	if !ok {
		return named, fmt.Sprintf("its header %s is %+.24q, and not commit, fail, release, uncertain or unbound", recording.ActionHeader, values[0])
	}
	return namedAction{action: action}, ""
}

// actionHeaderValues returns all values of the header Onced-Action. Servers may join the lines of a header with commas.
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
