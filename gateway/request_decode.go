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

	"github.com/onced/onced/idem"
)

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

// IsOpaque reports whether a result of decompressAndParseBody has a body that is neither JSON nor a form.
func (req *bufferedRequest) IsOpaque() bool {
	return req.doc == nil && req.form == nil && len(req.body) > 0
}

// decompressedBody returns the body without its compression, if it can be decompressed.
func (req *bufferedRequest) decompressedBody(limit int64) []byte {
	plain, err := decompress(req.body, req.r.Header["Content-Encoding"], limit)
	if err != nil {
		return req.body
	}
	return plain
}

func newUnreadableBodyError(cause error) *idem.Error {
	return &idem.Error{
		Code:   idem.CodeInvalidRequest,
		Detail: "the body cannot be searched for its idempotency key: " + cause.Error(),
	}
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
