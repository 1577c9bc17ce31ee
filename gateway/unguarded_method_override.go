package gateway

import (
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// A browser's form cannot send PATCH, so frameworks such as Rails and Laravel take a POST with _method=patch
// for one. This file keeps such a POST from passing unguarded to a guarded action.

// methodOverrideError ends the body of a POST whose _method was found only after it had begun to pass.
type methodOverrideError struct{ refusal *idem.Error }

func (e methodOverrideError) Error() string { return e.refusal.Detail }

// rulesOfOtherMethods returns the rules that would guard a POST if it had another method, by that method.
// own is the rule of the POST, or nil.
func (rs *ruleset) rulesOfOtherMethods(q *http.Request, own *Rule, middleware bool) (rules map[string]*Rule) {
	other := *q
	for _, method := range rs.methods {
		other.Method = method
		r := rs.chooseRule(&other, middleware)
		if middleware && !r.enforces(&other) && rs.hasAmbiguousPath(&other, r) { // a proxy refuses such a path
			r = rs.findRuleForAmbiguousPath(&other)
		}
		passesWithoutKeyToo := r == own && own.enforces(q)
		if r.enforces(&other) && !passesWithoutKeyToo {
			if rules == nil {
				rules = map[string]*Rule{}
			}
			rules[method] = r
		}
	}
	return rules
}

// refuseMethodOverride refuses a POST that is about to pass unguarded, if it names a method that is guarded on its path.
// Otherwise it returns the request to pass on, whose body is whole.
func (g *Guard) refuseMethodOverride(q *http.Request, set *ruleset, own *Rule, middleware bool) (*http.Request, *idem.Error) {
	if !strings.EqualFold(q.Method, http.MethodPost) || handlerCallFromContext(q.Context()) != nil { // an outer guard has claimed it
		return q, nil
	}
	rules := set.rulesOfOtherMethods(q, own, middleware)
	if len(rules) == 0 {
		return q, nil
	}

	check := func(method string) *idem.Error {
		method = strings.ToUpper(strings.TrimSpace(method))
		r := rules[method]
		if r == nil {
			return nil
		}
		g.warnOnce(r, "a POST is refused, because its _method or a header names a guarded method: add POST to methods",
			"method", method)
		return &idem.Error{
			Code:   idem.CodeInvalidRequest,
			Detail: "_method or a header would make a guarded method of an unguarded POST: send the request as " + method,
		}
	}

	named := slices.Clone(q.PostForm["_method"]) // an outer handler may have consumed the body
	for name, lines := range q.Header {
		if slices.ContainsFunc(methodOverrideHeaders, func(header string) bool { return isSameHeaderName(name, header) }) {
			named = append(named, lines...)
		}
	}
	for _, method := range named {
		if e := check(method); e != nil {
			return q, e
		}
	}
	if e := checkURLEncodedMethodFields(strings.NewReader(q.URL.RawQuery), check); e != nil {
		return q, e
	}
	return checkMethodFieldsInBody(q, check)
}
