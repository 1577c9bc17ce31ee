package gateway

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// recorded is an answer as it is stored in a record's response. If the body was kept,
// either Body or BodyBase64 is set, otherwise neither is. The same applies to Headers
// and HeadersBase64, whose elements are "Name: value" in base64.
type recorded struct {
	Status        int         `json:"status"`
	Headers       [][2]string `json:"headers,omitzero"`
	HeadersBase64 []string    `json:"headersBase64,omitzero"`
	Body          *string     `json:"body,omitzero"`
	BodyBase64    *string     `json:"bodyBase64,omitzero"`
}

// encode encodes an answer in at most limit bytes of JSON. If necessary it leaves out
// the body, and then the headers too. kept means that body is complete and should be
// kept.
//
// Redaction must not change the result (docs/SEMANTICS.md, section 8: a gateway's
// recording is opaque and byte-exact). So text that looks like a secret is written in
// base64, in groups that are too short to look like one.
func encode(status int, headers [][2]string, body []byte, kept bool, limit int64) (v jsontext.Value, hasBody bool) {
	if kept && textual(headers) && utf8.Valid(body) { // the usual answer is written only once
		b := encodePlain(status, headers, body)
		if int64(len(b)) <= limit && !hasSecrets(b) {
			return b, true
		}
	}
	rec := recorded{Status: status, Headers: headers}
	if !textual(headers) || redactable(recorded{Headers: headers}) {
		rec.Headers = nil
		rec.HeadersBase64 = []string{}
		for _, h := range headers {
			rec.HeadersBase64 = append(rec.HeadersBase64, grouped([]byte(h[0]+": "+h[1])))
		}
	}
	if kept {
		withBody := rec
		if utf8.Valid(body) {
			text := string(body)
			withBody.Body = &text
		}
		if withBody.Body == nil || redactable(recorded{Body: withBody.Body}) {
			text := base64.StdEncoding.EncodeToString(body)
			withBody.Body, withBody.BodyBase64 = nil, &text
			if redactable(recorded{BodyBase64: &text}) {
				text = grouped(body)
			}
		}
		if b := marshal(&withBody); int64(len(b)) <= limit {
			return b, true
		}
	}
	if b := marshal(&rec); int64(len(b)) <= limit {
		return b, false
	}
	return marshal(&recorded{Status: status, Headers: [][2]string{}}), false
}

func marshal(rec *recorded) jsontext.Value {
	b, err := json.Marshal(rec)
	if err != nil {
		panic(fmt.Sprintf("gateway: a response cannot be written as JSON: %v", err)) // cannot happen: all strings are valid UTF-8
	}
	return b
}

// textual reports whether all headers are valid UTF-8.
func textual(headers [][2]string) bool {
	for _, h := range headers {
		if !utf8.ValidString(h[0]) || !utf8.ValidString(h[1]) {
			return false
		}
	}
	return true
}

func redactable(rec recorded) bool { return hasSecrets(marshal(&rec)) }

func hasSecrets(v jsontext.Value) bool {
	_, found, err := idem.Redact(v)
	return err != nil || len(found) > 0
}

// groupLength is shorter than everything that redaction takes for a secret.
const groupLength = 12

// grouped returns b in base64, with a space after each group.
func grouped(b []byte) string {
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

func ungrouped(s string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.ReplaceAll(s, " ", ""))
}

// answer is a recorded answer that can be sent again.
type answer struct {
	status  int
	headers [][2]string
	body    []byte
	omitted bool // there was a body, but it was not kept
}

var errNotRecorded = errors.New("the record does not contain a response that a gateway recorded")

// decode decodes a response that encode has written.
func decode(v jsontext.Value) (*answer, error) {
	if a := decodePlain(v); a != nil {
		return a, nil
	}
	var rec recorded
	if err := json.Unmarshal(v, &rec, json.RejectUnknownMembers(true)); err != nil || rec.Status < 200 || rec.Status > 599 {
		return nil, errNotRecorded
	}
	a := &answer{status: rec.Status, headers: rec.Headers}
	for _, line := range rec.HeadersBase64 {
		b, err := ungrouped(line)
		name, value, ok := strings.Cut(string(b), ": ")
		if err != nil || !ok {
			return nil, errNotRecorded
		}
		a.headers = append(a.headers, [2]string{name, value})
	}
	switch {
	case rec.Body != nil:
		a.body = []byte(*rec.Body)
	case rec.BodyBase64 != nil:
		b, err := ungrouped(*rec.BodyBase64)
		if err != nil {
			return nil, errNotRecorded
		}
		a.body = b
	default:
		a.omitted = true
	}
	return a, nil
}

// answerOf returns the answer in a settled record.
func answerOf(rec *idem.Record) (*answer, error) {
	if a, err := decode(rec.Response); err == nil {
		return a, nil
	}
	return resolvedAnswer(rec)
}

// told is an answer as a person writes it for onced resolve. The body may be any JSON
// value, and the headers are an object.
type told struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    jsontext.Value    `json:"body"`
}

// resolvedAnswer returns the answer that a person has given when resolving a key: a
// complete answer with a status, or only a body.
func resolvedAnswer(rec *idem.Record) (*answer, error) {
	if rec.Response == nil || rec.Response.Kind() == 'n' {
		return nil, errNotRecorded
	}
	a := &answer{status: usualStatus(rec)}
	body := rec.Response
	var t told
	err := json.Unmarshal(rec.Response, &t, json.RejectUnknownMembers(true))
	if err == nil && t.Status >= 200 && t.Status <= 599 {
		a.status, body = t.Status, t.Body
		for name, v := range t.Headers {
			if idem.IsHeaderName(name) && !strings.ContainsAny(v, "\r\n\x00") {
				a.headers = append(a.headers, [2]string{http.CanonicalHeaderKey(name), v})
			}
		}
	}
	switch {
	case len(body) == 0:
		return a, nil
	case body.Kind() == '"': // the body is the text itself
		text, err := jsontext.AppendUnquote(nil, body)
		if err != nil {
			return nil, errNotRecorded
		}
		a.body = text
		return a, nil
	}
	a.body = body
	if !slices.ContainsFunc(a.headers, func(h [2]string) bool { return h[0] == "Content-Type" }) {
		a.headers = append(a.headers, [2]string{"Content-Type", "application/json"})
	}
	return a, nil
}

// usualStatus returns the status for an outcome that was recorded without one. For a
// failure that the gateway recorded, the error code contains it.
func usualStatus(rec *idem.Record) int {
	if rec.Status != "failed" {
		return http.StatusOK
	}
	if n, err := strconv.Atoi(strings.TrimPrefix(rec.ErrorCode, "http_")); err == nil && n >= 400 && n <= 599 {
		return n
	}
	return http.StatusUnprocessableEntity
}
