package payload

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"mime"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// DigestFields is what the digest of a request covers: the query, the type of the body, and
// the digest of the body. For JSON that is the digest of its canonical form, otherwise
// that of the bytes.
type DigestFields struct {
	Query    string   `json:"query"`
	Type     []string `json:"contentType"`
	Encoding []string `json:"contentEncoding,omitempty"`
	JSON     string   `json:"json,omitempty"`
	Raw      string   `json:"raw,omitempty"`
	Parts    string   `json:"parts,omitempty"`   // of a multipart body
	Account  []string `json:"account,omitempty"` // chosen by the caller
	Method   []string `json:"method,omitempty"`  // values of override headers (see MethodOverrideHeaders)
	Route    []string `json:"route,omitempty"`   // under an operation: the method, and what the placeholders match
}

// DigestFields returns the fields that do not depend on the route, so neither Account nor Route.
// ignore has the JSON pointers that do not count, in which "*" matches any member or index.
func (req *Request) DigestFields[P ~string](ignore []P) *DigestFields {
	if req.Decoded != nil { // a retry may compress the same body to other bytes
		return req.Decoded.DigestFields(ignore)
	}

	fields := &DigestFields{
		Query:    QuoteIfInvalidUTF8(req.HTTP.URL.RawQuery),
		Type:     QuoteEachIfInvalidUTF8(req.HTTP.Header["Content-Type"]),
		Encoding: QuoteEachIfInvalidUTF8(req.HTTP.Header["Content-Encoding"]),
	}
	for _, name := range MethodOverrideHeaders {
		fields.Method = append(fields.Method, QuoteEachIfInvalidUTF8(req.HTTP.Header[name])...)
	}

	if req.hasJSONContentType() && len(req.Body) > 0 {
		if sum, ok := digestJSON(req.Body, ignore); ok {
			fields.JSON = sum
			return fields
		}
	}
	if media, sum, ok := req.digestMultipartBody(); ok {
		fields.Type, fields.Parts = []string{QuoteIfInvalidUTF8(media)}, sum
		return fields
	}
	sum := sha256.Sum256(req.Body)
	fields.Raw = hex.EncodeToString(sum[:])
	return fields
}

// digestMultipartBody returns the type and the digest of a multipart body without its boundary, which
// clients generate anew for each try.
func (req *Request) digestMultipartBody() (media, sum string, ok bool) {
	lines := req.HTTP.Header["Content-Type"]
	if len(lines) != 1 {
		return "", "", false
	}
	media, params, err := mime.ParseMediaType(lines[0])
	boundary := params["boundary"]
	if err != nil || boundary == "" || !strings.HasPrefix(media, "multipart/") {
		return "", "", false
	}
	delete(params, "boundary")
	var all []byte
	parts := bytes.Split(slices.Concat([]byte("\r\n"), req.Body), []byte("\r\n--"+boundary))
	for _, part := range parts {
		all = AppendLengthPrefixed(all, string(part))
	}
	whole := sha256.Sum256(all)
	return mime.FormatMediaType(media, params), hex.EncodeToString(whole[:]), len(parts) > 2
}

// QuoteIfInvalidUTF8 returns s as valid UTF-8. Different strings have different results.
func QuoteIfInvalidUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return strconv.QuoteToASCII(s)
}

// digestJSON returns the digest of a document's canonical form, without what ignore
// matches. ok is false if the document has no canonical form.
func digestJSON[P ~string](doc jsontext.Value, ignore []P) (sum string, ok bool) {
	if len(ignore) > 0 {
		kept, err := removeJSONFields(doc, ignore)
		if err != nil {
			return "", false
		}
		doc = kept
	}
	sum, refused := idem.Digest(doc)
	return sum, refused == nil
}

// QuoteEachIfInvalidUTF8 is QuoteIfInvalidUTF8 for a list.
func QuoteEachIfInvalidUTF8(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = QuoteIfInvalidUTF8(s)
	}
	return out
}

// AppendLengthPrefixed appends a text with its length, so that different lists of texts never
// have the same bytes.
func AppendLengthPrefixed(b []byte, part string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(part))), part...)
}

// MarshalCanonical returns f as JSON, with its members in canonical order. Every request needs it, so it uses
// no reflection. The result is that of the library for the tags of the type.
func (f *DigestFields) MarshalCanonical() jsontext.Value {
	b := append(make([]byte, 0, 192), '{')
	list := func(name string, values []string) {
		if len(values) > 0 {
			b = append(appendQuotedList(append(b, name...), values), ',')
		}
	}
	sum := func(name, value string) {
		if value != "" {
			b = append(appendQuoted(append(b, name...), value), ',')
		}
	}
	list(`"account":`, f.Account)
	list(`"contentEncoding":`, f.Encoding)
	b = append(appendQuotedList(append(b, `"contentType":`...), f.Type), ',')
	sum(`"json":`, f.JSON)
	list(`"method":`, f.Method)
	sum(`"parts":`, f.Parts)
	b = append(appendQuoted(append(b, `"query":`...), f.Query), ',')
	sum(`"raw":`, f.Raw)
	list(`"route":`, f.Route)
	b[len(b)-1] = '}'
	return b
}

func appendQuotedList(b []byte, list []string) []byte {
	b = append(b, '[')
	for i, s := range list {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendQuoted(b, s)
	}
	return append(b, ']')
}

// appendQuoted appends s, which must be valid UTF-8, as a JSON string.
func appendQuoted(b []byte, s string) []byte {
	b, _ = jsontext.AppendQuote(b, s)
	return b
}

// MethodOverrideHeaders are headers that make some upstreams treat a request as one with another
// method. Digests cover their values in this order.
var MethodOverrideHeaders = []string{"X-Http-Method-Override", "X-Http-Method", "X-Method-Override"}
