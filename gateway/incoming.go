package gateway

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// incoming is a guarded request whose body has been read.
type incoming struct {
	r      *http.Request
	body   []byte
	parsed bool // body was made from the form that an outer handler has parsed

	looked  bool // doc and refused are set
	doc     jsontext.Value
	refused *idem.Error

	form   form      // set by open; nil: the body is no form
	opened *incoming // the result of open, if the key was found only there
}

const bodyGone = "an earlier handler has read the body, so requests cannot be compared and are not run: put the guard before that handler, or let it restore Request.Body"

// restore reports whether the whole body is known, although outer handlers may have read
// from it. A form that they have parsed takes its place.
func (in *incoming) restore() bool {
	q := in.r
	switch {
	case len(in.body) > 0:
		// A body that was replaced, for example by its decoded form, may have any length.
		return int64(len(in.body)) >= q.ContentLength || !slices.Contains(serverBodies, fmt.Sprintf("%T", q.Body))
	case q.MultipartForm != nil:
		return false
	case len(q.PostForm) > 0:
		in.body, in.parsed = []byte(q.PostForm.Encode()), true
		return true
	}
	return q.ContentLength <= 0
}

// serverBodies are the types of the bodies that net/http hands to a handler.
var serverBodies = []string{"*http.body", "*http.expectContinueReader", "*http.http2requestBody", "*http2.requestBody"}

// isJSON reports whether the request declares its body as JSON.
func (in *incoming) isJSON() bool {
	media := in.r.Header.Get("Content-Type")
	var err error
	if media != "application/json" {
		media, _, err = mime.ParseMediaType(media)
	}
	return err == nil && len(in.r.Header["Content-Encoding"]) == 0 &&
		(media == "application/json" || strings.HasSuffix(media, "+json"))
}

// json returns the body as a JSON document, or nil if it is not JSON. A malformed
// document, including one with a duplicate member, is refused: the service might read a
// different key from it. A body that starts like an object is also read if it is not
// declared as JSON, because the service may do the same.
func (in *incoming) json() (jsontext.Value, *idem.Error) {
	if in.looked {
		return in.doc, in.refused
	}
	in.looked = true
	trimmed := bytes.TrimLeft(in.body, " \t\r\n")
	says := in.isJSON()
	if len(trimmed) == 0 || !says && trimmed[0] != '{' {
		return nil, nil
	}
	doc := jsontext.Value(in.body)
	if !doc.IsValid() {
		if says || trimmed[0] == '{' {
			in.refused = &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body is not well-formed JSON (or has a duplicate field)"}
		}
		return nil, in.refused
	}
	in.doc = doc
	return doc, nil
}

// member returns the value that pointer points to in the body.
func (in *incoming) member(pointer string) (jsontext.Value, bool, *idem.Error) {
	if in.form != nil {
		return in.form.member(pointer)
	}
	doc, err := in.json()
	if err != nil || doc == nil {
		return nil, false, err
	}
	v, ok := lookup(doc, jsontext.Pointer(pointer))
	return v, ok, nil
}

// request is what the digest of a request covers: the query, the type of the body, and
// the digest of the body. For JSON that is the digest of its canonical form, otherwise
// that of the bytes.
type request struct {
	Query    string   `json:"query"`
	Type     []string `json:"contentType"`
	Encoding []string `json:"contentEncoding,omitempty"`
	JSON     string   `json:"json,omitempty"`
	Raw      string   `json:"raw,omitempty"`
	Parts    string   `json:"parts,omitempty"`   // of a multipart body
	Account  []string `json:"account,omitempty"` // chosen by the caller
	Method   []string `json:"method,omitempty"`  // values of override headers (see overrides)
}

func (in *incoming) request(account []string, ignore []Pattern) jsontext.Value {
	if in.opened != nil { // a retry may compress the same body to other bytes
		return in.opened.request(account, ignore)
	}
	q := &request{
		Account: account,
		Query:   text(in.r.URL.RawQuery), Type: texts(in.r.Header["Content-Type"]), Encoding: texts(in.r.Header["Content-Encoding"]),
	}
	for _, name := range overrides {
		q.Method = append(q.Method, texts(in.r.Header[name])...)
	}
	if in.isJSON() && len(in.body) > 0 {
		if sum, ok := digestJSON(in.body, ignore); ok {
			q.JSON = sum
			return q.json()
		}
	}
	if media, sum, ok := in.parts(); ok {
		q.Type, q.Parts = []string{text(media)}, sum
		return q.json()
	}
	sum := sha256.Sum256(in.body)
	q.Raw = hex.EncodeToString(sum[:])
	return q.json()
}

// parts returns the type and the digest of a multipart body without its boundary, which
// clients generate anew for each try.
func (in *incoming) parts() (media, sum string, ok bool) {
	lines := in.r.Header["Content-Type"]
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
	parts := bytes.Split(slices.Concat([]byte("\r\n"), in.body), []byte("\r\n--"+boundary))
	for _, part := range parts {
		all = appendPart(all, string(part))
	}
	whole := sha256.Sum256(all)
	return mime.FormatMediaType(media, params), hex.EncodeToString(whole[:]), len(parts) > 2
}

// text returns s as valid UTF-8. Different strings have different results.
func text(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return strconv.QuoteToASCII(s)
}

// digestJSON returns the digest of a document's canonical form, without what ignore
// matches. ok is false if the document has no canonical form.
func digestJSON(doc jsontext.Value, ignore []Pattern) (sum string, ok bool) {
	if len(ignore) > 0 {
		kept, err := without(doc, ignore)
		if err != nil {
			return "", false
		}
		doc = kept
	}
	sum, refused := idem.Digest(doc)
	return sum, refused == nil
}

func texts(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = text(s)
	}
	return out
}

// operation returns the stable name of the operation: that of the rule, or else the
// method and the path as it was sent, without the query. If the name is too long, its
// digest is used.
func (r *Rule) operation(q *http.Request) string {
	if r.Operation != "" {
		return r.Operation
	}
	return operationOf(q.Method, q.URL.EscapedPath())
}

func operationOf(method, path string) string {
	name := strings.ToUpper(method) + " " + path
	if idem.CheckOperation(name) == nil {
		return name
	}
	quoted, _ := jsontext.AppendQuote(nil, strings.ToValidUTF8(name, "?"))
	sum, _ := idem.Digest(quoted) // a JSON string always has one
	return strings.ToUpper(method) + " " + sum
}

func (r *Rule) completeAccounts() error {
	r.Accounts = slices.Clone(r.Accounts)
	for i, name := range r.Accounts {
		if !idem.IsHeaderName(name) {
			return fmt.Errorf("accounts: %q is not a header name", name)
		}
		r.Accounts[i] = http.CanonicalHeaderKey(name)
	}
	return nil
}

// choosesAccount reports whether a header chooses an account. The same request for
// another account is a different request.
func (r *Rule) choosesAccount(header string) bool {
	if r.Accounts == nil {
		return accountNames.has(header)
	}
	return slices.ContainsFunc(r.Accounts, func(name string) bool { return sameHeader(name, header) })
}

// accountOf returns the headers that choose the account, as names and values. They
// include the Host header if the service sees the caller's one: in a middleware, and
// behind a gateway that preserves it.
func (r *Rule) accountOf(q *http.Request) (chosen []string) {
	for _, name := range namesIn(q.Header, r.choosesAccount) {
		for _, line := range q.Header[name] {
			chosen = append(chosen, name, text(line))
		}
	}
	if (r.Upstream == nil || r.PreserveHost) && namesTenant(q.Host) {
		chosen = append(chosen, "Host", text(strings.ToLower(q.Host)))
	}
	return chosen
}

// namesTenant reports whether a Host header can choose an account. An IP address
// cannot: it is that of one of several equal servers, and the next try may go to
// another.
func namesTenant(host string) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	_, err = netip.ParseAddr(strings.Trim(name, "[]"))
	return name != "" && err != nil
}

// appendPart appends a text with its length, so that different lists of texts never
// have the same bytes.
func appendPart(b []byte, part string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(part))), part...)
}
