package gateway

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"mime"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// extractKey returns the key of a request. Compressed bodies, forms and arrays are searched
// only if the request has no key otherwise. That order must not change: a request that gets
// another key or mode from its body would run again.
func (r *Rule) extractKey(in *bufferedRequest) (extractedKey, *idem.Error) {
	id, e := r.extractKeyFromSources(in)
	if !id.absent && !id.incomplete || len(in.body) == 0 {
		return id, e
	}
	pointers := r.keyJSONPointers()
	if len(pointers) == 0 {
		return id, e
	}

	opened, refused := in.decompressAndParseBody(r.MaxRequestBody)
	if refused != nil {
		return extractedKey{}, refused
	}
	if id, e = r.extractKeyFromSources(opened); !id.absent {
		in.decoded = opened
		return id, e
	}

	if i := slices.IndexFunc(pointers, opened.hasPointerThroughArrays); i >= 0 {
		return extractedKey{}, &idem.Error{
			Code: idem.CodeKeyInvalid,
			Detail: "the key at " + pointers[i] + " is inside an array, where it cannot be guarded: " +
				"send each call in a request of its own",
		}
	}
	id.unread = opened.doc == nil && opened.form == nil && len(opened.body) > 0
	return id, e
}

// keyJSONPointers returns the JSON pointers at which the rule reads keys from a body.
func (r *Rule) keyJSONPointers() (pointers []string) {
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

// decompressAndParseBody returns the request as a service reads it: decompressed to at most limit bytes, and
// parsed if it is JSON or a form.
func (req *bufferedRequest) decompressAndParseBody(limit int64) (*bufferedRequest, *idem.Error) {
	out := &bufferedRequest{r: req.r, body: req.body, parsed: req.parsed, jsonChecked: req.doc != nil, doc: req.doc}
	if codings := req.r.Header["Content-Encoding"]; len(codings) > 0 {
		out.r = req.r.WithContext(req.r.Context())
		out.r.Header = req.r.Header.Clone()
		delete(out.r.Header, "Content-Encoding")
		if !req.parsed && !isJSONObjectOrArray(req.body) { // or an outer handler has decoded it, and left the header
			var err error
			if out.body, err = decompress(req.body, codings, limit); errors.Is(err, errTooLarge) {
				return nil, &idem.Error{
					Code:   idem.CodeRequestTooLarge,
					Detail: fmt.Sprintf("the decompressed body is larger than the %d bytes that are guarded", limit),
				}
			} else if err != nil {
				return nil, newUnreadableBodyError(err)
			}
		}
	}

	if doc, refused := out.parseJSONBody(); doc != nil || refused != nil {
		return out, refused
	}
	if plain := bytes.TrimPrefix(out.body, []byte("\ufeff")); isJSONObjectOrArray(plain) {
		out.doc = plain
		return out, nil
	}

	var err error
	media, params, _ := mime.ParseMediaType(req.r.Header.Get("Content-Type"))
	switch media {
	case "application/x-www-form-urlencoded":
		out.form = parseURLEncodedForm(string(out.body))
	case "multipart/form-data":
		if out.form, err = parseMultipartForm(out.body, params["boundary"]); err != nil {
			return nil, newUnreadableBodyError(err)
		}
	}
	return out, nil
}

func newUnreadableBodyError(cause error) *idem.Error {
	return &idem.Error{
		Code:   idem.CodeInvalidRequest,
		Detail: "the body cannot be searched for its idempotency key: " + cause.Error(),
	}
}

// isJSONObjectOrArray reports whether b is a JSON object or array, however leniently it is parsed.
func isJSONObjectOrArray(b []byte) bool {
	v := jsontext.Value(b)
	return (v.Kind() == '{' || v.Kind() == '[') && v.IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// hasPointerThroughArrays reports whether the body has a value at pointer if arrays on the way there are
// looked into, as in a batch of calls.
func (req *bufferedRequest) hasPointerThroughArrays(pointer string) bool {
	path := splitJSONPointer(pointer)
	if req.doc != nil {
		return jsonDocumentHasPath(req.doc, path)
	}
	return req.form.hasPathThroughArrays(path)
}

func splitJSONPointer(pointer string) []string {
	return slices.Collect(jsontext.Pointer(pointer).Tokens())
}

func jsonDocumentHasPath(doc []byte, path []string) bool {
	dec := jsontext.NewDecoder(bytes.NewBuffer(doc),
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return nextJSONValueHasPath(dec, path)
}

// nextJSONValueHasPath reads one value of a well-formed document, and reports whether it has something
// other than null at path. An array stands for each of its elements.
func nextJSONValueHasPath(d *jsontext.Decoder, path []string) bool {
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
		if nextJSONValueHasPath(d, rest) {
			return true
		}
	}
	_, _ = d.ReadToken() // the closing bracket
	return false
}

var errTooLarge = errors.New("the decompressed body is too large")

// maxContentEncodings limits how often a body may be compressed, since each time costs up to the
// size limit.
const maxContentEncodings = 4

// decompress undoes the codings in the lines of a Content-Encoding header.
func decompress(body []byte, lines []string, limit int64) ([]byte, error) {
	codings := strings.Split(strings.ToLower(strings.Join(lines, ",")), ",")
	if len(codings) > maxContentEncodings {
		return nil, fmt.Errorf("it has more than %d content encodings", maxContentEncodings)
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
