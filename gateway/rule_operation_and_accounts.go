package gateway

import (
	"encoding/json/jsontext"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
)

// operationName returns the stable name of the operation: that of the rule, or else the
// method and the path as it was sent, without the query. If the name is too long, its
// digest is used.
func (r *Rule) operationName(q *http.Request) string {
	if r.Operation != "" {
		return r.Operation
	}
	return operationFromMethodAndPath(q.Method, q.URL.EscapedPath())
}

func operationFromMethodAndPath(method, path string) string {
	name := strings.ToUpper(method) + " " + path
	if idem.CheckOperation(name) == nil {
		return name
	}
	quoted, _ := jsontext.AppendQuote(nil, strings.ToValidUTF8(name, "?"))
	sum, _ := idem.Digest(quoted) // a JSON string always has one
	return strings.ToUpper(method) + " " + sum
}

func (r *Rule) validateAccountHeaders() error {
	r.Accounts = slices.Clone(r.Accounts)
	for i, name := range r.Accounts {
		if !idem.IsHeaderName(name) {
			return fmt.Errorf("accounts: %q is not a header name", name)
		}
		r.Accounts[i] = http.CanonicalHeaderKey(name)
	}
	return nil
}

// isAccountHeader reports whether a header chooses an account. The same request for
// another account is a different request.
func (r *Rule) isAccountHeader(header string) bool {
	if r.Accounts == nil {
		return accountNames.matches(header)
	}
	return slices.ContainsFunc(r.Accounts, func(name string) bool { return isSameHeaderName(name, header) })
}

// extractAccountHeaders returns the headers that choose the account, as names and values.
func (r *Rule) extractAccountHeaders(q *http.Request) (chosen []string) {
	for _, name := range matchingHeaderNames(q.Header, r.isAccountHeader) {
		for _, line := range q.Header[name] {
			chosen = append(chosen, name, payload.QuoteIfInvalidUTF8(line))
		}
	}
	if r.comparesHost(q) {
		chosen = append(chosen, "Host", payload.QuoteIfInvalidUTF8(strings.ToLower(q.Host)))
	}
	return chosen
}

// comparesHost reports whether the digest of q covers its Host. The service must see the caller's
// one, as it does in a middleware, and behind a gateway that preserves it.
func (r *Rule) comparesHost(q *http.Request) bool {
	return (r.Upstream == nil || r.PreserveHost) && isHostNameNotIP(q.Host)
}

// hostIsCompared ends the detail of a conflict. Programs may match the text before it.
const hostIsCompared = "; the Host header is compared too, so a retry must use the same name and port"

// isHostNameNotIP reports whether a Host header can choose an account. An IP address
// cannot: it is that of one of several equal servers, and the next try may go to
// another.
func isHostNameNotIP(host string) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	_, err = netip.ParseAddr(strings.Trim(name, "[]"))
	return name != "" && err != nil
}
