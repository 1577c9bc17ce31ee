package gateway

import (
	"log/slog"
	"net/http"
	"slices"
)

// warnOfShadowedRules logs the rules that do not get all the requests that their path suggests.
func (rs *ruleset) warnOfShadowedRules(log *slog.Logger) {
	for i := range rs.rules {
		if rs.warnOfBadPlaceholders(&rs.rules[i], log) {
			continue
		}

		for j := range rs.rules {
			narrow, wide := &rs.rules[i], &rs.rules[j]
			n, w := narrow.patterns[extendedSyntax], wide.patterns[extendedSyntax]
			if !w.isWiderThan(n) ||
				w.matchesSubpaths && !n.matchesSubpaths &&
					len(w.segments) == len(n.segments) && !wide.matchesAllPaths() {
				continue
			}
			keeps := wide.Mode == Enforce && !w.containsAnyChar(wildcard) &&
				slices.ContainsFunc(mutatingMethods, wide.listsMethod)
			switch {
			case keeps && (j < i || n.containsAnyChar(wildcard)):
				log.Warn("a route is hidden by a wider one, which keeps the methods that it guards",
					"route", narrow.Path, "wider", wide.Path,
					"next", `give the wider route methods = ["*"]; `+
						`if the two differ in namespace or key, that needs a restart, and retries of earlier requests then run again`)
			case j < i:
				log.Warn("a route is listed after a wider one, and takes effect all the same: list it first",
					"route", narrow.Path, "wider", wide.Path)
			}
		}
	}
}

// warnOfBadPlaceholders warns if a path has brackets that are no placeholder, or if a wider rule takes
// the requests for its extended placeholders. It reports whether it has warned.
func (rs *ruleset) warnOfBadPlaceholders(r *Rule, log *slog.Logger) bool {
	if r.patterns[extendedSyntax].containsAnyChar("{}[]<>") {
		log.Warn("a route's path has brackets that are no placeholder, and match only themselves", "route", r.Path,
			"next", "write a placeholder as {id}, and all that is below a path as /*")
		return true
	}
	for _, method := range mutatingMethods {
		q, path := r.exampleRequest(method)
		other := rs.matchRule(q, path)
		if r.needsExtendedPlaceholderSyntax() && r.guardsMethod(method) &&
			other != r && other.guardsMethodOrOverride(q) {
			log.Warn("a route is hidden by a wider one, which keeps the requests that it guards",
				"route", r.Path, "wider", other.Path,
				"next", "narrow the wider route's path or methods; "+
					"if the two differ in namespace or key, that needs a restart, and retries of earlier requests then run again")
			return true
		}
	}
	return false
}

// warnOfTiedRules logs each rule whose requests pass unguarded by another that is neither wider nor narrower.
// The requests stay where they are: under another rule, live ones could get other keys.
func (rs *ruleset) warnOfTiedRules(log *slog.Logger) {
	paths, err := samplePathsOfRules(rs.rules)
	if err != nil {
		log.Warn("a route may be hidden by another", "cause", err)
	}

	warned := map[[2]string]bool{}
	for _, path := range paths {
		matching := rs.narrowedToPath(path)
		for q := range sampleRequests(path, matching.rules) {
			for i := range matching.rules {
				hidden := &matching.rules[i]
				other := matching.findTiedRuleThatPasses(q, hidden)
				if other == nil {
					continue
				}
				if pair := [2]string{hidden.pathAndQuery(), other.pathAndQuery()}; !warned[pair] {
					warned[pair] = true
					log.Warn("requests for the route "+pair[0]+" can pass unguarded, because "+pair[1]+" matches them too",
						"example", describeSampleRequest(q),
						"next", "list the guarded route first; if this warning stays, give that path a route of its own")
				}
			}
		}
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
		h, o := hidden.patterns[extendedSyntax], other.patterns[extendedSyntax]
		switch {
		case other == hidden, !other.matchesQuery(q), o.isWiderThan(h):
		case h.isWiderThan(o), hidden.Query == "" && other.hasSamePathAs(hidden): // an exception, made on purpose
			return nil
		case other == chosen, tied == nil && !other.enforces(q):
			tied = other
		}
	}
	return tied
}
