package client

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	jsonv1 "github.com/go-json-experiment/json/v1"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// encoding are the options for all JSON that is sent. The digits, member order and
// escapes of a jsontext.Value stay as they are. A time.Duration in a caller's value
// becomes a number of nanoseconds, as with encoding/json: there is no better common
// format, and a value must not remain unrecorded because of that.
var encoding = json.JoinOptions(jsontext.PreserveRawStrings(true), json.Deterministic(true), jsonv1.FormatDurationAsNano(true))

// value encodes v as JSON. It returns nil for nil, and a jsontext.Value as it is.
func value(field string, v any) (jsontext.Value, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case jsontext.Value:
		return v, nil
	}
	b, err := json.Marshal(v, encoding)
	if err != nil {
		return nil, apicall.Because(&idem.Error{Code: idem.CodeInvalidRequest, Detail: field + " cannot be written as JSON"}, err)
	}
	return b, nil
}

// body encodes the body of a call.
func body(v any) ([]byte, error) {
	if b := plainBody(v); b != nil {
		return b, nil
	}
	b, err := json.Marshal(v, encoding)
	if err != nil {
		return nil, apicall.Because(&idem.Error{Code: idem.CodeInvalidRequest, Detail: "the call cannot be written as JSON"}, err)
	}
	return b, nil
}

// duration formats an optional duration. 0 becomes "", which means the default of the
// namespace.
func duration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return idem.FormatDuration(d)
}

// path returns an API path below the client's namespace.
func (c *Client) path(parts ...string) string {
	p := append(append(make([]byte, 0, 128), "/v1/namespaces/"...), url.PathEscape(c.namespace)...)
	for _, part := range parts {
		p = append(append(p, '/'), url.PathEscape(part)...)
	}
	return string(p)
}

var errOtherKey = &unexpectedResponse{"the response is about another key"}

// decodeAnswer decodes a 2xx answer about a key. It refuses an answer about another
// key, or with an outcome that the call cannot have. If key is "", the caller must
// check the key.
func decodeAnswer(b []byte, key string, outcomes ...string) (*idem.Answer, error) {
	ans := plainAnswer(b)
	if ans == nil {
		ans = new(idem.Answer)
		if err := json.Unmarshal(b, ans); err != nil {
			return nil, &unexpectedResponse{fmt.Sprintf("the response is not the JSON of an onced node: %v", err)}
		}
	}
	known := false
	for _, o := range outcomes {
		known = known || ans.Outcome == o
	}
	switch {
	case !known:
		return nil, &unexpectedResponse{fmt.Sprintf("the response has the outcome %q", ans.Outcome)}
	case ans.Record == nil:
		return nil, &unexpectedResponse{"the response has no record"}
	case key != "" && ans.Record.Key != key:
		return nil, errOtherKey
	}
	return ans, nil
}

// leaseOf returns the lease in the answer to a call that was sent at sent.
func leaseOf(ans *idem.Answer, sent time.Time) (Lease, error) {
	d, err := time.ParseDuration(ans.LeaseRemaining)
	if err != nil || d < 0 {
		return Lease{}, &unexpectedResponse{fmt.Sprintf("the response has the leaseRemaining %q", ans.LeaseRemaining)}
	}
	return Lease{sent, d}, nil
}

// indexOf returns the index of the log entry that decided, or 0 if the answer has none.
func indexOf(h http.Header) uint64 {
	n, _ := strconv.ParseUint(h.Get("Onced-Index"), 10, 64)
	return n
}

// unexpectedResponse is an answer that no node of onced sends.
type unexpectedResponse struct{ text string }

func (e *unexpectedResponse) Error() string { return e.text }
