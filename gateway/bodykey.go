package gateway

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"mime"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// identify returns the key of a request. Compressed bodies, forms and arrays are searched
// only if the request has no key otherwise. That must not change: a request that gets
// another key or mode from its body would run again.
func (r *Rule) identify(in *incoming) (identity, *idem.Error) {
	id, e := r.identifyIn(in)
	if !id.absent && !id.incomplete || len(in.body) == 0 {
		return id, e
	}
	pointers := r.keyPointers()
	if len(pointers) == 0 {
		return id, e
	}
	opened, refused := in.open(r.MaxRequestBody)
	if refused != nil {
		return identity{}, refused
	}
	if id, e = r.identifyIn(opened); !id.absent {
		in.opened = opened
		return id, e
	}
	if i := slices.IndexFunc(pointers, opened.inArray); i >= 0 {
		return identity{}, &idem.Error{Code: idem.CodeKeyInvalid, Detail: "the key at " + pointers[i] + " is inside an array, where it cannot be guarded: send each call in a request of its own"}
	}
	id.unread = opened.doc == nil && opened.form == nil && len(opened.body) > 0
	return id, e
}

// keyPointers returns the places in a body that the rule's keys come from.
func (r *Rule) keyPointers() (pointers []string) {
	for _, k := range r.sources {
		switch k.Kind {
		case FromBody:
			pointers = append(pointers, k.Name)
		case FromFingerprint:
			pointers = append(pointers, "/exchange", "/symbol", "/action", "/quantity")
		}
	}
	return pointers
}

// open returns the request as a service reads it: decompressed to at most limit bytes, and
// parsed if it is JSON or a form.
func (in *incoming) open(limit int64) (*incoming, *idem.Error) {
	out := &incoming{r: in.r, body: in.body, parsed: in.parsed, looked: in.doc != nil, doc: in.doc}
	if codings := in.r.Header["Content-Encoding"]; len(codings) > 0 {
		out.r = in.r.WithContext(in.r.Context())
		out.r.Header = in.r.Header.Clone()
		delete(out.r.Header, "Content-Encoding")
		if !in.parsed && !isDocument(in.body) { // or an outer handler has decoded it, and left the header
			var err error
			if out.body, err = decompress(in.body, codings, limit); errors.Is(err, errTooLarge) {
				return nil, &idem.Error{Code: idem.CodeRequestTooLarge, Detail: fmt.Sprintf("the decompressed body is larger than the %d bytes that are guarded", limit)}
			} else if err != nil {
				return nil, unreadable(err)
			}
		}
	}
	if doc, refused := out.json(); doc != nil || refused != nil {
		return out, refused
	}
	if plain := bytes.TrimPrefix(out.body, []byte("\ufeff")); isDocument(plain) {
		out.doc = plain
		return out, nil
	}
	var err error
	media, params, _ := mime.ParseMediaType(in.r.Header.Get("Content-Type"))
	switch media {
	case "application/x-www-form-urlencoded":
		out.form = urlencodedForm(string(out.body))
	case "multipart/form-data":
		if out.form, err = multipartForm(out.body, params["boundary"]); err != nil {
			return nil, unreadable(err)
		}
	}
	return out, nil
}

func unreadable(cause error) *idem.Error {
	return &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body cannot be searched for its idempotency key: " + cause.Error()}
}

// isDocument reports whether b is a JSON object or array, however leniently it is parsed.
func isDocument(b []byte) bool {
	v := jsontext.Value(b)
	return (v.Kind() == '{' || v.Kind() == '[') && v.IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// inArray reports whether the body has a value at pointer if arrays on the way there are
// looked into, as in a batch of calls.
func (in *incoming) inArray(pointer string) bool {
	path := tokensOf(pointer)
	if in.doc != nil {
		return documentHolds(in.doc, path)
	}
	return in.form.inArray(path)
}

func tokensOf(pointer string) []string { return slices.Collect(jsontext.Pointer(pointer).Tokens()) }

func documentHolds(doc []byte, path []string) bool {
	return holds(jsontext.NewDecoder(bytes.NewBuffer(doc), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)), path)
}

// holds reads one value of a well-formed document, and reports whether it has something
// other than null at path. An array stands for each of its elements.
func holds(d *jsontext.Decoder, path []string) bool {
	kind := d.PeekKind()
	if len(path) == 0 || kind != '[' && kind != '{' {
		return d.SkipValue() == nil && len(path) == 0 && kind != 'n'
	}
	_, err := d.ReadToken()
	for err == nil && !slices.Contains([]jsontext.Kind{']', '}', 0}, d.PeekKind()) {
		rest := path
		if kind == '{' {
			var name jsontext.Token
			if name, err = d.ReadToken(); err != nil || name.String() != path[0] {
				err = d.SkipValue()
				continue
			}
			rest = path[1:]
		}
		if holds(d, rest) {
			return true
		}
	}
	_, _ = d.ReadToken() // the closing bracket
	return false
}

var errTooLarge = errors.New("the decompressed body is too large")

// mostCodings limits how often a body may be compressed, since each time costs up to the
// size limit.
const mostCodings = 4

// decompress undoes the codings in the lines of a Content-Encoding header.
func decompress(body []byte, lines []string, limit int64) ([]byte, error) {
	codings := strings.Split(strings.ToLower(strings.Join(lines, ",")), ",")
	if len(codings) > mostCodings {
		return nil, fmt.Errorf("it has more than %d content encodings", mostCodings)
	}
	for _, coding := range slices.Backward(codings) {
		var plain io.Reader
		var err error
		switch coding = strings.TrimSpace(coding); coding {
		case "", "identity":
			continue
		case "gzip", "x-gzip":
			plain, err = gzip.NewReader(bytes.NewReader(body))
		case "deflate":
			if plain, err = zlib.NewReader(bytes.NewReader(body)); err != nil { // some clients leave out the zlib wrapper
				plain, err = flate.NewReader(bytes.NewReader(body)), nil
			}
		default:
			return nil, fmt.Errorf("the Content-Encoding %.40q is not supported: use gzip, deflate or none", coding)
		}
		if err == nil {
			body, err = io.ReadAll(io.LimitReader(plain, max(limit, limit+1)))
		}
		if err != nil {
			return nil, fmt.Errorf("it is not valid %s", coding)
		}
		if int64(len(body)) > limit {
			return nil, errTooLarge
		}
	}
	return body, nil
}
