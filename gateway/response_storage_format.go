package gateway

import (
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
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

// encodeStoredResponse encodes a response in at most limit bytes of JSON. If necessary it leaves out
// the body, and then the headers too. kept means that body is complete and should be
// kept.
//
// Redaction must not change the result (docs/reference/semantics.md, section 8: a gateway's
// recording is opaque and byte-exact). So text that looks like a secret is written in
// base64, in groups that are too short to look like one.
func encodeStoredResponse(
	status int, headers [][2]string, body []byte, kept bool, limit int64,
) (v jsontext.Value, hasBody bool) {
	if kept && areHeadersValidUTF8(headers) && utf8.Valid(body) { // the usual response is written only once
		b := encodeStoredResponseFast(status, headers, body)
		if int64(len(b)) <= limit && !hasSecrets(b) {
			return b, true
		}
	}

	rec := storedResponseJSON{Status: status, Headers: headers}
	if !areHeadersValidUTF8(headers) || wouldBeRedacted(storedResponseJSON{Headers: headers}) {
		rec.Headers = nil
		rec.HeadersBase64 = []string{}
		for _, h := range headers {
			rec.HeadersBase64 = append(rec.HeadersBase64, encodeSpacedBase64([]byte(h[0]+": "+h[1])))
		}
	}

	if kept {
		withBody := rec
		if utf8.Valid(body) {
			text := string(body)
			withBody.Body = &text
		}
		if withBody.Body == nil || wouldBeRedacted(storedResponseJSON{Body: withBody.Body}) {
			text := base64.StdEncoding.EncodeToString(body)
			withBody.Body, withBody.BodyBase64 = nil, &text
			if wouldBeRedacted(storedResponseJSON{BodyBase64: &text}) {
				text = encodeSpacedBase64(body)
			}
		}
		if b := marshalStoredResponse(&withBody); int64(len(b)) <= limit {
			return b, true
		}
	}

	if b := marshalStoredResponse(&rec); int64(len(b)) <= limit {
		return b, false
	}
	return marshalStoredResponse(&storedResponseJSON{Status: status, Headers: [][2]string{}}), false
}

func marshalStoredResponse(rec *storedResponseJSON) jsontext.Value {
	b, err := json.Marshal(rec)
	if err != nil {
		panic(fmt.Sprintf("gateway: a response cannot be written as JSON: %v", err)) // cannot happen: all strings are valid UTF-8
	}
	return b
}

func areHeadersValidUTF8(headers [][2]string) bool {
	for _, h := range headers {
		if !utf8.ValidString(h[0]) || !utf8.ValidString(h[1]) {
			return false
		}
	}
	return true
}

func wouldBeRedacted(rec storedResponseJSON) bool { return hasSecrets(marshalStoredResponse(&rec)) }

func hasSecrets(v jsontext.Value) bool {
	_, found, err := idem.Redact(v)
	return err != nil || len(found) > 0
}

// groupLength is shorter than everything that redaction takes for a secret.
const groupLength = 12

// encodeSpacedBase64 returns b in base64, with a space after each group.
func encodeSpacedBase64(b []byte) string {
	text := base64.StdEncoding.EncodeToString(b)
	var out strings.Builder
	for i := 0; i < len(text); i += groupLength {
		if i > 0 {
			out.WriteByte(' ')
		}
		out.WriteString(text[i:min(i+groupLength, len(text))])
	}
	return out.String()
}

func decodeSpacedBase64(s string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.ReplaceAll(s, " ", ""))
}

// replayableResponse is a recorded response that can be sent again.
type replayableResponse struct {
	status  int
	headers [][2]string
	body    []byte
	omitted bool // there was a body, but it was not kept

	headersOmitted bool // the headers did not fit either
}

var errNotRecorded = errors.New("the record does not contain a response that a gateway recorded")

// decodeStoredResponse decodes a response that encodeStoredResponse has written.
func decodeStoredResponse(v jsontext.Value) (*replayableResponse, error) {
	if resp := decodeStoredResponseFast(v); resp != nil {
		return resp, nil
	}

	var rec storedResponseJSON
	if err := json.Unmarshal(v, &rec, json.RejectUnknownMembers(true)); err != nil || rec.Status < 200 || rec.Status > 599 {
		return nil, errNotRecorded
	}

	resp := &replayableResponse{status: rec.Status, headers: rec.Headers}
	for _, line := range rec.HeadersBase64 {
		b, err := decodeSpacedBase64(line)
		name, value, ok := strings.Cut(string(b), ": ")
		if err != nil || !ok {
			return nil, errNotRecorded
		}
		resp.headers = append(resp.headers, [2]string{name, value})
	}

	switch {
	case rec.Body != nil:
		resp.body = []byte(*rec.Body)
	case rec.BodyBase64 != nil:
		b, err := decodeSpacedBase64(*rec.BodyBase64)
		if err != nil {
			return nil, errNotRecorded
		}
		resp.body = b
	default:
		resp.omitted, resp.headersOmitted = true, rec.Headers != nil && len(resp.headers) == 0
	}
	return resp, nil
}

// responseFromRecord returns the response in a settled record.
func responseFromRecord(rec *idem.Record) (*replayableResponse, error) {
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
func parseHandwrittenResponse(rec *idem.Record) (*replayableResponse, error) {
	if rec.Response == nil || rec.Response.Kind() == 'n' {
		return nil, errNotRecorded
	}

	resp := &replayableResponse{status: defaultStatusForRecord(rec)}
	body := rec.Response
	var written handwrittenResponseJSON
	err := json.Unmarshal(rec.Response, &written, json.RejectUnknownMembers(true))
	if err == nil && written.Status >= 200 && written.Status <= 599 {
		resp.status, body = written.Status, written.Body
		for name, v := range written.Headers {
			if idem.IsHeaderName(name) && !strings.ContainsAny(v, "\r\n\x00") {
				resp.headers = append(resp.headers, [2]string{http.CanonicalHeaderKey(name), v})
			}
		}
	}

	switch {
	case len(body) == 0: // its author may not have had the body; an empty one is written as ""
		resp.omitted = resp.status/100 == 2 && statusAllowsBody(resp.status)
		return resp, nil
	case body.Kind() == '"': // the body is the text itself
		text, err := jsontext.AppendUnquote(nil, body)
		if err != nil {
			return nil, errNotRecorded
		}
		resp.body = text
		return resp, nil
	}

	resp.body = body
	if !slices.ContainsFunc(resp.headers, func(h [2]string) bool { return h[0] == "Content-Type" }) {
		resp.headers = append(resp.headers, [2]string{"Content-Type", "application/json"})
	}
	return resp, nil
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
