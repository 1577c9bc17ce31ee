package gateway

import (
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/pathmatch"
)

// This file finds rules that do not get the requests that their path suggests. The router cannot give them
// those requests: under another rule, live ones could get other keys.

// findHidingRule refuses the rule with this index if a wider one with other settings guards its requests.
func (rs *ruleset) findHidingRule(index int, written []Rule) *MistakeError {
	r := &rs.rules[index]
	if r.webhookVerifier != nil && r.Mode == Enforce {
		return nil // see checkWebhookRuleConflicts
	}

	var wider *Rule
	var lost, kept []string
	for _, method := range rs.methods {
		q, path := r.exampleRequest(method)
		other := rs.matchRule(q, path)
		guards := r.guardsMethod(method)
		switch {
		case !guards && len(r.Methods) > 0:
		case !other.enforces(q) || !other.patterns[pathmatch.Extended].IsWiderThan(r.patterns[pathmatch.Extended]):
			if guards {
				kept = append(kept, method)
			}
		case !guards && !(other.matchesPath(path) && other.listsMethod(method)): // r may be there for its upstream
		case guards && haveSameSettings(written[index], written[rs.indexOf(other)]):
			kept = append(kept, method)
		default:
			wider, lost = other, append(lost, method)
		}
	}
	if wider == nil {
		return nil
	}

	correction := "list this route before that one"
	if r.needsExtendedPlaceholderSyntax() {
		correction = "narrow the path or the methods of that route"
	} else if r.patterns[pathmatch.Extended].HasPlaceholder() {
		correction = "give that route " + r.spellMethods("*") + ", which guards POST, PUT, PATCH and DELETE, and yields to narrower routes"
	}
	edit := "delete this route"
	if kept != nil {
		edit = "give this route " + r.spellMethods(kept...)
	}
	return &MistakeError{
		"path",
		fmt.Sprintf("the route %s is hidden by the wider route %s, which gets its %s requests",
			r.pathAndQuery(), wider.pathAndQuery(), strings.Join(lost, ", ")),
		correction + ". That moves their keys if the two differ in namespace or key, so retries of earlier requests would run again. " +
			"To keep today's behaviour, " + edit,
	}
}

func (rs *ruleset) indexOf(r *Rule) int {
	return slices.IndexFunc(rs.rules, func(other Rule) bool { return other.pathAndQuery() == r.pathAndQuery() })
}

// haveSameSettings reports whether it makes no difference which of two rules guards a request.
func haveSameSettings(a, b Rule) bool {
	a.Name, a.Path, a.Query, a.Methods = b.Name, b.Path, b.Query, b.Methods
	return reflect.DeepEqual(a, b)
}

// warnOfRulesAfterWiderOnes logs the rules whose order misleads a reader.
func (rs *ruleset) warnOfRulesAfterWiderOnes(log *slog.Logger) {
	for i := range rs.rules {
		for j := range i {
			narrow, wide := &rs.rules[i], &rs.rules[j]
			n, w := narrow.patterns[pathmatch.Extended], wide.patterns[pathmatch.Extended]
			if w.IsWiderThan(n) && w.Matches(strings.Split(n.ExamplePath(), "/")) {
				log.Warn("a route is listed after a wider one: list it first", "route", narrow.Path, "wider", wide.Path)
			}
		}
	}
}

// findTiedRules returns a *RuleError for a rule whose requests pass unguarded by another that is neither
// wider nor narrower, or nil.
func (rs *ruleset) findTiedRules() error {
	paths, err := samplePathsOfRules(rs.rules)
	if err != nil {
		return &RuleError{len(rs.rules) - 1, fmt.Errorf("path: %w, so one may hide another: use fewer placeholders inside segments", err)}
	}

	for _, path := range paths {
		matching := rs.narrowedToPath(path)
		for q := range sampleRequests(path, matching.rules) {
			for i := range matching.rules {
				hidden := &matching.rules[i]
				if other := matching.findTiedRuleThatPasses(q, hidden); other != nil {
					return &RuleError{rs.indexOf(hidden), newTiedRulesError(q, hidden, other)}
				}
			}
		}
	}
	return nil
}

func newTiedRulesError(q *http.Request, hidden, other *Rule) *MistakeError {
	h, o := hidden.patterns[pathmatch.Extended], other.patterns[pathmatch.Extended]
	remedy := fmt.Sprintf("add a route for %s before both, with the settings of this route. "+
		"To keep today's behaviour, give the new route the settings of %s", h.Intersection(o), other.pathAndQuery())
	if h.Covers(o) {
		remedy = "the two have the same paths, so list all their methods in one route. To keep today's behaviour, delete this route"
	}
	if other.enforcesAnyMethod() && other.KeyOptional {
		remedy += ". The correction moves the keys of requests that have one, so their retries would run again"
	}
	return &MistakeError{
		"path",
		fmt.Sprintf("requests for the route %s can pass unguarded, because %s matches them too (example: %s)",
			hidden.pathAndQuery(), other.pathAndQuery(), describeSampleRequest(q)),
		remedy,
	}
}

// findTiedRuleThatPasses returns the rule because of which q can pass although hidden guards it, or nil.
// All rules of rs match the path of q.
func (rs *ruleset) findTiedRuleThatPasses(q *http.Request, hidden *Rule) (tied *Rule) {
	if len(q.Header) > 0 || hidden.Mode == Observe || !hidden.guardsMethod(q.Method) || !hidden.matchesQuery(q) {
		return nil
	}
	chosen := rs.matchRule(q, q.URL.Path)
	if chosen.enforces(q) && (!chosen.KeyOptional || slices.Equal(chosen.Keys, hidden.Keys)) {
		return nil
	}

	for i := range rs.rules {
		other := &rs.rules[i]
		h, o := hidden.patterns[pathmatch.Extended], other.patterns[pathmatch.Extended]
		switch {
		case other == hidden, !other.matchesQuery(q), o.IsWiderThan(h):
		case h.IsWiderThan(o), hidden.Query == "" && other.hasSamePathAs(hidden): // an exception, made on purpose
			return nil
		case other == chosen, tied == nil && !other.enforces(q):
			tied = other
		}
	}
	return tied
}
