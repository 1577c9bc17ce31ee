package gateway

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// A browser's form cannot send PATCH, so frameworks such as Rails and Laravel take a POST with _method=patch
// for one. This file keeps such a POST from passing unguarded to a guarded action.

// jsonMediaType matches each Content-Type that Laravel takes for JSON.
var jsonMediaType = regexp.MustCompile(`(?i)[/+]json`)

// rulesOfOtherMethods returns the rules that would guard a request if it had another method, by that method.
// own is the rule of the request, or nil.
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

// methodsInOverrideHeaders returns each value of the override headers. Services do not agree on which
// of several counts.
func methodsInOverrideHeaders(h http.Header) (methods []string) {
	for name, lines := range h {
		if slices.ContainsFunc(payload.MethodOverrideHeaders, func(header string) bool { return isSameHeaderName(name, header) }) {
			methods = append(methods, strings.Split(strings.Join(lines, ","), ",")...)
		}
	}
	return methods
}

// refuseMethodOverride refuses a request that is about to pass unguarded, if it names a method that is guarded on its path.
// Otherwise it returns the request to pass on, whose body is whole.
func (g *Guard) refuseMethodOverride(q *http.Request, set *ruleset, own *Rule, middleware bool) (*http.Request, *idem.Error) {
	isPost, named := strings.EqualFold(q.Method, http.MethodPost), methodsInOverrideHeaders(q.Header)
	if !isPost && len(named) < 2 { // rejectAmbiguousHeaders checks a single value
		return q, nil
	}
	if handlerCallFromContext(q.Context()) != nil { // an outer guard has claimed it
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
		if isPost {
			g.warnOnce(r, "a POST is refused, because its _method or a header names a guarded method: add POST to methods",
				"method", method)
		}
		return &idem.Error{
			Code:   idem.CodeInvalidRequest,
			Detail: "_method or a header would make a guarded method of an unguarded " + q.Method + ": send the request as " + method,
		}
	}

	for _, method := range append(named, q.PostForm["_method"]...) { // an outer handler may have consumed the body
		if e := check(method); e != nil {
			return q, e
		}
	}
	if !isPost {
		return q, nil
	}
	if e := payload.CheckURLEncodedMethodFields(strings.NewReader(q.URL.RawQuery), check); e != nil {
		return q, e
	}

	q, e := payload.CheckMethodFieldsInBody(q, check)
	if e == nil && jsonMediaType.MatchString(q.Header.Get("Content-Type")) {
		for _, r := range rules {
			g.warnOnce(r, "a POST with JSON passes unguarded on a path where other methods are guarded. "+
				"If the service reads _method from JSON, as Laravel does, a retry runs again: add POST to methods")
		}
	}
	return q, e
}
