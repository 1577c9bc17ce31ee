package client

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// encoding are the options for all JSON that is sent. The digits, member order and
// escapes of a jsontext.Value stay as they are. A time.Duration in a caller's value
// becomes a number of nanoseconds, as with encoding/json: there is no better common
// format, and a value must not remain unrecorded because of that.
var encoding = json.JoinOptions(jsontext.PreserveRawStrings(true), json.Deterministic(true), jsonv1.FormatDurationAsNano(true))

// encodeJSONValue encodes v as JSON. It returns nil for nil, and a jsontext.Value as it is.
func encodeJSONValue(field string, v any) (jsontext.Value, error) {
	return encodeJSONValueWith(field, v, resultEncoding)
}

func encodeJSONValueWith(field string, v any, options json.Options) (jsontext.Value, error) {
	switch v := v.(type) {
	case nil:
		return nil, nil
	case jsontext.Value:
		return v, nil
	case encodedResult:
		return jsontext.Value(v), nil
	}
	b, err := json.Marshal(v, options)
	if err != nil {
		return nil, apicall.WithCause(&idem.Error{
			Code: idem.CodeInvalidRequest, Detail: field + " cannot be written as JSON",
		}, err)
	}
	return b, nil
}

// encodeRequestBody encodes the body of a call.
func encodeRequestBody(v any) ([]byte, error) {
	if b := fastEncodeBody(v); b != nil {
		return b, nil
	}
	b, err := json.Marshal(v, encoding)
	if err != nil {
		return nil, apicall.WithCause(&idem.Error{
			Code: idem.CodeInvalidRequest, Detail: "the call cannot be written as JSON",
		}, err)
	}
	return b, nil
}

// formatOptionalDuration formats an optional duration. 0 becomes "", which means the default of the
// namespace.
func formatOptionalDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return idem.FormatDuration(d)
}

// namespaceURLPath returns an API path below the client's namespace.
func (c *Client) namespaceURLPath(parts ...string) string {
	p := append(append(make([]byte, 0, 128), "/v1/namespaces/"...), url.PathEscape(c.namespace)...)
	for _, part := range parts {
		p = append(append(p, '/'), url.PathEscape(part)...)
	}
	return string(p)
}

var errOtherKey = &unexpectedResponse{"the response is about another key"}

// keyResponse is a 2xx response about a key. It has its record as a value, and Answer.Record is nil, so
// that only a record that somebody keeps is allocated.
type keyResponse struct {
	idem.Answer
	record idem.Record
}

// decodeAndCheck decodes b into the empty r. It refuses a response about another key, or with an
// outcome that the call cannot have. If key is "", the caller must check the key.
func (r *keyResponse) decodeAndCheck(b []byte, key string, outcomes ...string) error {
	hasRecord := true
	if !fastDecodeResponse(b, r) {
		var decoded idem.Answer
		if err := json.Unmarshal(b, &decoded); err != nil {
			return &unexpectedResponse{fmt.Sprintf("the response is not the JSON of an onced node: %v", err)}
		}
		*r = keyResponse{Answer: decoded}
		if hasRecord = decoded.Record != nil; hasRecord {
			r.record, r.Record = *decoded.Record, nil
		}
	}
	switch {
	case !slices.Contains(outcomes, r.Outcome):
		return &unexpectedResponse{fmt.Sprintf("the response has the outcome %q", r.Outcome)}
	case !hasRecord:
		return &unexpectedResponse{"the response has no record"}
	case key != "" && r.record.Key != key:
		return errOtherKey
	}
	return nil
}

// leaseFromResponse returns the lease in the response to a call that was sent at sent.
func leaseFromResponse(ans *keyResponse, sent time.Time) (Lease, error) {
	d, err := time.ParseDuration(ans.LeaseRemaining)
	if err != nil || d < 0 {
		return Lease{}, &unexpectedResponse{fmt.Sprintf("the response has the leaseRemaining %q", ans.LeaseRemaining)}
	}
	return Lease{sent, d}, nil
}

// logIndexFromHeader returns the index of the log entry that decided, or 0 if the response has none.
func logIndexFromHeader(h http.Header) uint64 {
	n, _ := strconv.ParseUint(h.Get("Onced-Index"), 10, 64)
	return n
}

// unexpectedResponse is a response that no node of onced sends.
type unexpectedResponse struct{ text string }

func (r *unexpectedResponse) Error() string { return r.text }
