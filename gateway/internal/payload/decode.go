package payload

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

	"github.com/onced/onced/idem"
)

// DecompressAndParseBody returns the request as a service reads it: decompressed to at most limit bytes, and
// parsed if it is JSON or a form.
func (req *Request) DecompressAndParseBody(limit int64) (*Request, *idem.Error) {
	out := &Request{HTTP: req.HTTP, Body: req.Body, FromParsedForm: req.FromParsedForm, jsonChecked: req.doc != nil, doc: req.doc}
	if codings := req.HTTP.Header["Content-Encoding"]; len(codings) > 0 {
		out.HTTP = req.HTTP.WithContext(req.HTTP.Context())
		out.HTTP.Header = req.HTTP.Header.Clone()
		delete(out.HTTP.Header, "Content-Encoding")
		if !req.FromParsedForm && !isJSONObjectOrArray(req.Body) { // or an outer handler has decoded it, and left the header
			var err error
			if out.Body, err = Decompress(req.Body, codings, limit); errors.Is(err, errTooLarge) {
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
	if plain := bytes.TrimPrefix(out.Body, []byte("\ufeff")); isJSONObjectOrArray(plain) {
		out.doc = plain
		return out, nil
	}

	var err error
	media, params, _ := mime.ParseMediaType(req.HTTP.Header.Get("Content-Type"))
	switch media {
	case "application/x-www-form-urlencoded":
		out.form = parseURLEncodedForm(string(out.Body))
	case "multipart/form-data":
		if out.form, err = parseMultipartForm(out.Body, params["boundary"]); err != nil {
			return nil, newUnreadableBodyError(err)
		}
	}
	return out, nil
}

// IsOpaque reports whether a result of DecompressAndParseBody has a body that is neither JSON nor a form.
func (req *Request) IsOpaque() bool {
	return req.doc == nil && req.form == nil && len(req.Body) > 0
}

// DecompressedBody returns the body without its compression, if it can be decompressed.
func (req *Request) DecompressedBody(limit int64) []byte {
	plain, err := Decompress(req.Body, req.HTTP.Header["Content-Encoding"], limit)
	if err != nil {
		return req.Body
	}
	return plain
}

func newUnreadableBodyError(cause error) *idem.Error {
	return &idem.Error{
		Code:   idem.CodeInvalidRequest,
		Detail: "the body cannot be searched for its idempotency key: " + cause.Error(),
	}
}

// HasPointerThroughArrays reports whether the body has a value at pointer if arrays on the way there are
// looked into, as in a batch of calls.
func (req *Request) HasPointerThroughArrays(pointer string) bool {
	path := SplitJSONPointer(pointer)
	if req.doc != nil {
		return jsonDocumentHasPath(req.doc, path)
	}
	return req.form.hasPathThroughArrays(path)
}

var errTooLarge = errors.New("the decompressed body is too large")

// maxContentEncodings limits how often a body may be compressed, since each time costs up to the
// size limit.
const maxContentEncodings = 4

// Decompress undoes the codings in the lines of a Content-Encoding header.
func Decompress(body []byte, lines []string, limit int64) ([]byte, error) {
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
