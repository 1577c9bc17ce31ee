package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/idem"
)

// Caller says how the callers of a service are identified. The identity is part of each
// key, so different callers may use the same key. The zero Caller uses the rule of the
// namespace. If that has none either, callers share their keys, and their credentials
// decide who may see an outcome (Rule.Credentials).
type Caller struct {
	Kind string // one of CallerHeader, CallerWhoami, CallerFunction and CallerNone
	// Name is the name of the header. For CallerWhoami it says where to ask: a path of
	// the upstream or a URL, "#", and the JSON pointer to the identity in the response.
	Name string
	// Func returns the identity of the sender of a request, for CallerFunction. The
	// identity of a caller must never change. If Func returns an error or "", the
	// request is refused.
	Func func(*http.Request) (string, error)
}

// The kinds of a Caller.
const (
	CallerHeader   = idem.CallerHeader   // a header that a trusted proxy sets, or an API key that never changes
	CallerWhoami   = idem.CallerWhoami   // the service is asked, with the caller's own credentials
	CallerFunction = idem.CallerFunction // a function, in a middleware
	CallerNone     = idem.CallerNone     // there is only one caller, or all may see each other's outcomes
)

// CallerFunc returns a Caller for a middleware that knows who is signed in.
func CallerFunc(f func(*http.Request) (string, error)) Caller {
	return Caller{Kind: CallerFunction, Func: f}
}

// UnmarshalText parses a rule such as "header:X-User-Id", "whoami:/me#/id", "function"
// or "none".
func (c *Caller) UnmarshalText(b []byte) error {
	kind, name, _ := strings.Cut(strings.TrimSpace(string(b)), ":")
	if kind == CallerHeader {
		name = http.CanonicalHeaderKey(name)
	}
	read := Caller{Kind: kind, Name: name}
	if err := read.validate(); err != nil {
		return err
	}
	*c = read
	return nil
}

// String returns c as it is written in the configuration and in the namespace's policy.
func (c Caller) String() string {
	if c.Name == "" {
		return c.Kind
	}
	return c.Kind + ":" + c.Name
}

func (c Caller) validate() error { return idem.CheckCallerRule(c.Kind, c.Name) }

// validateCallerSettings checks how a rule identifies its callers, and fills in defaults.
func (r *Rule) validateCallerSettings() error {
	if err := r.Caller.validate(); err != nil {
		return fmt.Errorf("caller: %w", err)
	}
	if r.Caller.Kind == CallerHeader {
		r.Caller.Name = http.CanonicalHeaderKey(r.Caller.Name)
	}
	if r.Caller.Kind != "" {
		if err := r.checkCallerRuleUsable(r.Caller); err != nil {
			return fmt.Errorf("caller: %w", err)
		}
	}

	if r.Credentials != nil && len(r.Credentials) == 0 {
		return errors.New(`credentials: none is named; if there is one caller alone say caller = "none"`)
	}
	r.Credentials = slices.Clone(r.Credentials)
	for i, c := range r.Credentials {
		if err := c.validate(); err != nil {
			return fmt.Errorf("credentials: %w", err)
		}
		if c.Kind == "header" {
			r.Credentials[i].Name = http.CanonicalHeaderKey(c.Name)
		}
	}

	return r.validateAccountHeaders()
}

// checkCallerRuleUsable returns an error that says why the rule cannot identify callers by c, or nil.
func (r *Rule) checkCallerRuleUsable(c Caller) error {
	switch c.Kind {
	case CallerHeader:
		if len(r.TrustedProxies) == 0 && !r.isSelfAuthenticatingHeader(c.Name) {
			return fmt.Errorf("the header %s is accepted only from trusted-proxies, and none are set", c.Name)
		}
	case CallerWhoami:
		u, _, err := idem.WhoamiQuestion(c.Name)
		if err != nil {
			return err
		}
		if u.Host == "" && r.Upstream == nil {
			return fmt.Errorf("%s: there is no upstream to ask: name a whole URL, or use a function", c)
		}
	case CallerFunction:
		if r.Caller.Func == nil {
			return errors.New(`"function" needs a middleware that has a caller function (in Go, Rule.Caller.Func); ` +
				`a gateway takes header:NAME, whoami:PATH#POINTER or none`)
		}
	}
	return nil
}

// newUnknownCallerError refuses a request whose sender is unknown.
func newUnknownCallerError(detail string) *idem.Error {
	return &idem.Error{Code: CodeCallerUnknown, Detail: detail + "; nothing was run"}
}

// identifyCaller returns the identity of the sender of q according to c, whose kind must
// have identities.
func (g *Guard) identifyCaller(q *http.Request, rule *Rule, c Caller) (string, *idem.Error) {
	if err := rule.checkCallerRuleUsable(c); err != nil {
		return "", &idem.Error{Code: idem.CodeUnavailable, Detail: "the gateway cannot identify the caller: " + err.Error()}
	}

	var id string
	var refused *idem.Error
	switch c.Kind {
	case CallerHeader:
		id, refused = rule.readCallerFromHeader(q, c.Name)
	case CallerWhoami:
		id, refused = g.identifyCallerByWhoami(q, rule, c)
	case CallerFunction:
		var err error
		if id, err = rule.Caller.Func(q); err != nil {
			refused = newUnknownCallerError("it is not known who sent the request")
		}
	}

	switch {
	case refused != nil:
		return "", refused
	case q.Context().Err() != nil:
		return "", &idem.Error{
			Code:   idem.CodeUnavailable,
			Detail: "it took too long to find out who sent the request; nothing was run",
		}
	case isStringifiedUserObject(id), c.Kind == CallerFunction && stringifiedPointer.MatchString(id):
		g.warnOnce(rule, "refused: the identity of a caller is the default text of an object, or an anonymous user. Use an id that names one caller and never changes",
			"caller", c.String())
		return "", newUnknownCallerError("it is not known who sent the request")
	case isAnonymousIdentity(id):
		return "", newUnknownCallerError(fmt.Sprintf("the request does not say who sent it: the identity is %q", id))
	}
	return id, nil
}

// The default text of an object or pointer is no identity: it is the same for all callers, or differs
// between two tries of one caller.
var (
	stringifiedObject  = regexp.MustCompile(`\[object \w+\]|<.* at 0x[0-9a-fA-F]+>|^<nil>$|^%!\w\((.*=)?<nil>\)$`)
	stringifiedPointer = regexp.MustCompile(`^(&?\{(.*[ :])?)?0x[1-9a-f][0-9a-f]{8,10}[08](( .*)?\})?$`)
)

func isStringifiedUserObject(id string) bool {
	return strings.EqualFold(id, "anonymoususer") || strings.ContainsAny(id, "[<") && stringifiedObject.MatchString(id)
}

// isAnonymousIdentity reports whether an identity is a typical value for "not signed in": a zero
// number or UUID, or the text that a proxy writes for a variable without a value.
// Otherwise all callers who are not signed in would share their keys.
func isAnonymousIdentity(id string) bool {
	id = strings.ToLower(strings.Trim(id, " -0"))
	return slices.Contains([]string{"", "null", "(null)", "nil", "none", "undefined"}, id)
}

// readCallerFromHeader reads the identity from a header that a trusted proxy sets. A header
// that is a credential itself is accepted from everybody, because only its owner knows
// it.
func (r *Rule) readCallerFromHeader(q *http.Request, name string) (string, *idem.Error) {
	lines := q.Header[name]
	switch {
	case !r.isSelfAuthenticatingHeader(name) && !r.isTrustedProxy(q.RemoteAddr):
		return "", newUnknownCallerError("the header " + name + " is accepted only from trusted proxies, " +
			"and the request came from another address")
	case len(lines) > 1:
		return "", newUnknownCallerError("the header " + name + " is there more than once")
	case len(lines) == 0:
		return "", newUnknownCallerError("the header " + name + ", which identifies the caller, is missing")
	}
	if slices.Contains(recording.ParseConnectionHeader(q.Header), name) {
		return "", newUnknownCallerError("the Connection header names " + name + ", which must reach the upstream")
	}
	for other := range q.Header {
		if other != name && isSameHeaderName(other, name) {
			return "", newUnknownCallerError("the header " + other + " looks like " + name)
		}
	}
	return lines[0], nil
}

func (r *Rule) isTrustedProxy(address string) bool {
	from, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	for _, network := range r.TrustedProxies {
		if network.Contains(from.Addr().Unmap().WithZone("")) {
			return true
		}
	}
	return false
}
