package recording

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// storedResponseJSON is a response as it is stored in a record's response. If the body was kept,
// either Body or BodyBase64 is set, otherwise neither is. The same applies to Headers
// and HeadersBase64, whose elements are "Name: value" in base64.
type storedResponseJSON struct {
	Status        int         `json:"status"`
	Headers       [][2]string `json:"headers,omitzero"`
	HeadersBase64 []string    `json:"headersBase64,omitzero"`
	Body          *string     `json:"body,omitzero"`
	BodyBase64    *string     `json:"bodyBase64,omitzero"`
}

// Encode encodes a response in at most limit bytes of JSON. If necessary it leaves out
// the body, and then the headers too. kept means that body is complete and should be
// kept.
//
// Redaction must not change the result (docs/reference/semantics.md, section 8: a gateway's
// recording is opaque and byte-exact). So text that looks like a secret is written in
// base64, in groups that are too short to look like one.
func Encode(
	status int, headers [][2]string, body []byte, kept bool, limit int64,
) (v jsontext.Value, hasBody bool) {
	head := appendStoredHead(make([]byte, 0, 512), status, headers)
	if kept && int64(len(body)) < limit {
		if v = joinHeadAndBody(head, body); int64(len(v)) <= limit {
			return v, true
		}
	}
	if int64(len(head)) >= limit {
		head = appendStoredHead(head[:0], status, [][2]string{})
	}
	return slices.Concat(head, []byte("}")), false
}

// appendStoredHead appends a storedResponseJSON up to its body.
func appendStoredHead(b []byte, status int, headers [][2]string) []byte {
	b = strconv.AppendInt(append(b, `{"status":`...), int64(status), 10)
	if slices.ContainsFunc(headers, func(h [2]string) bool { return !isStoredAsText([]byte(h[0])) || !isStoredAsText([]byte(h[1])) }) {
		lines := make([]string, len(headers))
		for i, h := range headers {
			lines[i] = string(appendSpacedBase64(nil, []byte(h[0]+": "+h[1])))
		}
		return appendJSONStringArray(append(b, `,"headersBase64":`...), lines)
	}
	if headers == nil {
		return b
	}

	b = append(b, `,"headers":[`...)
	for i := range headers {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendJSONStringArray(b, headers[i][:])
	}
	return append(b, ']')
}

// The members for a body, up to its first character, and what follows its last.
const (
	textBodyStart   = `,"body":"`
	base64BodyStart = `,"bodyBase64":"`
	bodyEnd         = `"}`
)

// joinHeadAndBody returns a whole storedResponseJSON. It allocates the exact size, because a gateway
// holds the result until the caller has its response.
func joinHeadAndBody(head, body []byte) []byte {
	if isStoredAsText(body) {
		b := make([]byte, 0, len(head)+len(textBodyStart)+escapedLength(body)+len(bodyEnd))
		return append(appendJSONString(append(append(b, head...), `,"body":`...), body), '}')
	}

	start := len(head) + len(base64BodyStart)
	b := make([]byte, 0, start+base64.StdEncoding.EncodedLen(len(body))+len(bodyEnd))
	b = base64.StdEncoding.AppendEncode(append(append(b, head...), base64BodyStart...), body)
	if idem.RedactsString(b[start:]) {
		b = appendSpacedBase64(b[:start], body)
	}
	return append(b, bodyEnd...)
}

func isStoredAsText(b []byte) bool { return utf8.Valid(b) && !idem.RedactsString(b) }

// groupLength is shorter than everything that redaction takes for a secret.
const groupLength = 12

// appendSpacedBase64 appends data in base64, with a space between its groups.
func appendSpacedBase64(b, data []byte) []byte {
	separator := ""
	for group := range slices.Chunk(data, groupLength/4*3) {
		b, separator = base64.StdEncoding.AppendEncode(append(b, separator...), group), " "
	}
	return b
}

func decodeSpacedBase64(s string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.ReplaceAll(s, " ", ""))
}

// Response is a recorded response that can be sent again.
type Response struct {
	Status  int
	Headers [][2]string
	body    storedBody
	Omitted bool // there was a body, but it was not kept

	HeadersOmitted bool // the headers did not fit either
}

var errNotRecorded = errors.New("the record does not contain a response that a gateway recorded")

// decodeStoredResponse decodes a response that Encode has written.
func decodeStoredResponse(v jsontext.Value) (*Response, error) {
	if resp := decodeStoredResponseFast(v); resp != nil {
		return resp, nil
	}

	var rec storedResponseJSON
	if err := json.Unmarshal(v, &rec, json.RejectUnknownMembers(true)); err != nil || rec.Status < 200 || rec.Status > 599 {
		return nil, errNotRecorded
	}

	resp := &Response{Status: rec.Status, Headers: rec.Headers}
	for _, line := range rec.HeadersBase64 {
		if !resp.addBase64Header(line) {
			return nil, errNotRecorded
		}
	}

	switch {
	case rec.Body != nil:
		resp.body = newPlainBody([]byte(*rec.Body))
	case rec.BodyBase64 != nil:
		b, err := decodeSpacedBase64(*rec.BodyBase64)
		if err != nil {
			return nil, errNotRecorded
		}
		resp.body = newPlainBody(b)
	default:
		resp.Omitted, resp.HeadersOmitted = true, rec.Headers != nil && len(resp.Headers) == 0
	}
	return resp, nil
}

// addBase64Header adds an element of headersBase64, and reports whether it is valid.
func (resp *Response) addBase64Header(line string) bool {
	b, err := decodeSpacedBase64(line)
	name, value, ok := strings.Cut(string(b), ": ")
	resp.Headers = append(resp.Headers, [2]string{name, value})
	return ok && err == nil
}

// Decode returns the response in a settled record.
func Decode(rec *idem.Record) (*Response, error) {
	if resp, err := decodeStoredResponse(rec.Response); err == nil {
		return resp, nil
	}
	return parseHandwrittenResponse(rec)
}

// handwrittenResponseJSON is a response as a person writes it for onced resolve. The body may be any JSON
// value, and the headers are an object.
type handwrittenResponseJSON struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    jsontext.Value    `json:"body"`
}

// parseHandwrittenResponse returns the response that a person has given when resolving a key: a
// complete response with a status, or only a body.
func parseHandwrittenResponse(rec *idem.Record) (*Response, error) {
	if rec.Response == nil || rec.Response.Kind() == 'n' {
		return nil, errNotRecorded
	}

	resp := &Response{Status: defaultStatusForRecord(rec)}
	body := rec.Response
	var written handwrittenResponseJSON
	err := json.Unmarshal(rec.Response, &written, json.RejectUnknownMembers(true))
	if err == nil && written.Status >= 200 && written.Status <= 599 {
		resp.Status, body = written.Status, written.Body
		for name, v := range written.Headers {
			if idem.IsHeaderName(name) && !strings.ContainsAny(v, "\r\n\x00") {
				resp.Headers = append(resp.Headers, [2]string{http.CanonicalHeaderKey(name), v})
			}
		}
	}

	switch {
	case len(body) == 0: // its author may not have had the body; an empty one is written as ""
		resp.Omitted = resp.Status/100 == 2 && StatusAllowsBody(resp.Status)
		return resp, nil
	case body.Kind() == '"': // the body is the text itself
		text, err := jsontext.AppendUnquote(nil, body)
		if err != nil {
			return nil, errNotRecorded
		}
		resp.body = newPlainBody(text)
		return resp, nil
	}

	resp.body = newPlainBody(body)
	if !slices.ContainsFunc(resp.Headers, func(h [2]string) bool { return h[0] == "Content-Type" }) {
		resp.Headers = append(resp.Headers, [2]string{"Content-Type", "application/json"})
	}
	return resp, nil
}

// EncodeHandwritten is Encode for a response that a person or a service has written as JSON. It leaves out
// a body of more than maxBody bytes, and fails if rec has no response.
func EncodeHandwritten(rec *idem.Record, maxBody, limit int64) (v jsontext.Value, status int, err error) {
	resp, err := parseHandwrittenResponse(rec)
	if err != nil {
		return nil, 0, err
	}
	keepBody := !resp.Omitted && resp.body.length <= maxBody
	v, _ = Encode(resp.Status, resp.Headers, resp.body.data, keepBody, limit)
	return v, resp.Status, nil
}

// defaultStatusForRecord returns the status for an outcome that was recorded without one. For a
// failure that the gateway recorded, the error code contains it.
func defaultStatusForRecord(rec *idem.Record) int {
	if rec.Status != "failed" {
		return http.StatusOK
	}
	if n, err := strconv.Atoi(strings.TrimPrefix(rec.ErrorCode, "http_")); err == nil && n >= 400 && n <= 599 {
		return n
	}
	return http.StatusUnprocessableEntity
}
