package gateway

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json/jsontext"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/onced/onced/idem"
)

// bufferedRequest is a guarded request whose body has been read.
type bufferedRequest struct {
	r      *http.Request
	body   []byte
	parsed bool // body was made from the form that an outer handler has parsed

	jsonChecked bool // doc and refused are set
	doc         jsontext.Value
	refused     *idem.Error

	form    formFields       // set by decompressAndParseBody; nil: the body is no form
	decoded *bufferedRequest // the result of decompressAndParseBody, if the key was found only there
}

const bodyConsumedMessage = "an earlier handler has read the body, so requests cannot be compared and are not run: put the guard before that handler, or let it restore Request.Body"

// restoreBodyFromParsedForm reports whether the whole body is known, although outer handlers may have read
// from it. If they have parsed a form, that is used as the body.
func (req *bufferedRequest) restoreBodyFromParsedForm() bool {
	q := req.r
	switch {
	case len(req.body) > 0:
		// A body that was replaced, for example by its decoded form, may have any length.
		return int64(len(req.body)) >= q.ContentLength || !slices.Contains(serverBodyTypes, fmt.Sprintf("%T", q.Body))
	case q.MultipartForm != nil:
		return false
	case len(q.PostForm) > 0:
		req.body, req.parsed = []byte(q.PostForm.Encode()), true
		return true
	}
	return q.ContentLength <= 0
}

// serverBodyTypes are the types of the bodies that net/http hands to a handler.
var serverBodyTypes = []string{"*http.body", "*http.expectContinueReader", "*http.http2requestBody", "*http2.requestBody"}

// hasJSONContentType reports whether the request declares its body as JSON.
func (req *bufferedRequest) hasJSONContentType() bool {
	media := req.r.Header.Get("Content-Type")
	var err error
	if media != "application/json" {
		media, _, err = mime.ParseMediaType(media)
	}
	return err == nil && len(req.r.Header["Content-Encoding"]) == 0 &&
		(media == "application/json" || strings.HasSuffix(media, "+json"))
}

// parseJSONBody returns the body as a JSON document, or nil if it is not JSON. A malformed
// document, including one with a duplicate member, is refused: the service might read a
// different key from it. A body that starts like an object is also read if it is not
// declared as JSON, because the service may do the same.
func (req *bufferedRequest) parseJSONBody() (jsontext.Value, *idem.Error) {
	if req.jsonChecked {
		return req.doc, req.refused
	}
	req.jsonChecked = true
	trimmed := bytes.TrimLeft(req.body, " \t\r\n")
	says := req.hasJSONContentType()
	if len(trimmed) == 0 || !says && trimmed[0] != '{' {
		return nil, nil
	}
	doc := jsontext.Value(req.body)
	if !doc.IsValid() {
		if says || trimmed[0] == '{' {
			req.refused = &idem.Error{
				Code:   idem.CodeInvalidRequest,
				Detail: "the body is not well-formed JSON (or has a duplicate field)",
			}
		}
		return nil, req.refused
	}
	req.doc = doc
	return doc, nil
}

// valueAtPointer returns the value that pointer points to in the body.
func (req *bufferedRequest) valueAtPointer(pointer string) (jsontext.Value, bool, *idem.Error) {
	if req.form != nil {
		return req.form.valueAtPointer(pointer)
	}
	doc, err := req.parseJSONBody()
	if err != nil || doc == nil {
		return nil, false, err
	}
	v, ok := lookupJSONPointer(doc, jsontext.Pointer(pointer))
	return v, ok, nil
}

// requestDigestFields is what the digest of a request covers: the query, the type of the body, and
// the digest of the body. For JSON that is the digest of its canonical form, otherwise
// that of the bytes.
type requestDigestFields struct {
	Query    string   `json:"query"`
	Type     []string `json:"contentType"`
	Encoding []string `json:"contentEncoding,omitempty"`
	JSON     string   `json:"json,omitempty"`
	Raw      string   `json:"raw,omitempty"`
	Parts    string   `json:"parts,omitempty"`   // of a multipart body
	Account  []string `json:"account,omitempty"` // chosen by the caller
	Method   []string `json:"method,omitempty"`  // values of override headers (see methodOverrideHeaders)
	Route    []string `json:"route,omitempty"`   // under an operation: see Rule.methodAndWildcardValues
}

// digestFields returns the fields that do not depend on the route, so neither Account nor Route.
func (req *bufferedRequest) digestFields(ignore []Pattern) *requestDigestFields {
	if req.decoded != nil { // a retry may compress the same body to other bytes
		return req.decoded.digestFields(ignore)
	}

	fields := &requestDigestFields{
		Query:    quoteIfInvalidUTF8(req.r.URL.RawQuery),
		Type:     quoteEachIfInvalidUTF8(req.r.Header["Content-Type"]),
		Encoding: quoteEachIfInvalidUTF8(req.r.Header["Content-Encoding"]),
	}
	for _, name := range methodOverrideHeaders {
		fields.Method = append(fields.Method, quoteEachIfInvalidUTF8(req.r.Header[name])...)
	}

	if req.hasJSONContentType() && len(req.body) > 0 {
		if sum, ok := digestJSON(req.body, ignore); ok {
			fields.JSON = sum
			return fields
		}
	}
	if media, sum, ok := req.digestMultipartBody(); ok {
		fields.Type, fields.Parts = []string{quoteIfInvalidUTF8(media)}, sum
		return fields
	}
	sum := sha256.Sum256(req.body)
	fields.Raw = hex.EncodeToString(sum[:])
	return fields
}

// digestMultipartBody returns the type and the digest of a multipart body without its boundary, which
// clients generate anew for each try.
func (req *bufferedRequest) digestMultipartBody() (media, sum string, ok bool) {
	lines := req.r.Header["Content-Type"]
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
	parts := bytes.Split(slices.Concat([]byte("\r\n"), req.body), []byte("\r\n--"+boundary))
	for _, part := range parts {
		all = appendLengthPrefixed(all, string(part))
	}
	whole := sha256.Sum256(all)
	return mime.FormatMediaType(media, params), hex.EncodeToString(whole[:]), len(parts) > 2
}

// quoteIfInvalidUTF8 returns s as valid UTF-8. Different strings have different results.
func quoteIfInvalidUTF8(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return strconv.QuoteToASCII(s)
}

// digestJSON returns the digest of a document's canonical form, without what ignore
// matches. ok is false if the document has no canonical form.
func digestJSON(doc jsontext.Value, ignore []Pattern) (sum string, ok bool) {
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

func quoteEachIfInvalidUTF8(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = quoteIfInvalidUTF8(s)
	}
	return out
}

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
			chosen = append(chosen, name, quoteIfInvalidUTF8(line))
		}
	}
	if r.comparesHost(q) {
		chosen = append(chosen, "Host", quoteIfInvalidUTF8(strings.ToLower(q.Host)))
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

// appendLengthPrefixed appends a text with its length, so that different lists of texts never
// have the same bytes.
func appendLengthPrefixed(b []byte, part string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(part))), part...)
}
