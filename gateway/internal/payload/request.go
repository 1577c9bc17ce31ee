package payload

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"mime"
	"net/http"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
)

// Request is a guarded request whose body has been read.
type Request struct {
	HTTP           *http.Request
	Body           []byte
	FromParsedForm bool // the body was made from the form that an outer handler has parsed

	jsonChecked bool // doc and refused are set
	doc         jsontext.Value
	refused     *idem.Error

	form formFields // set by DecompressAndParseBody; nil: the body is no form

	// Decoded is the result of DecompressAndParseBody, if the key was found only there. The digest then covers
	// that form of the request.
	Decoded *Request
}

// RestoreBodyFromParsedForm reports whether the whole body is known, although outer handlers may have read
// from it. If they have parsed a form, that is used as the body.
func (req *Request) RestoreBodyFromParsedForm() bool {
	q := req.HTTP
	switch {
	case len(req.Body) > 0:
		// A body that was replaced, for example by its decoded form, may have any length.
		return int64(len(req.Body)) >= q.ContentLength || !slices.Contains(serverBodyTypes, fmt.Sprintf("%T", q.Body))
	case q.MultipartForm != nil:
		return false
	case len(q.PostForm) > 0:
		req.Body, req.FromParsedForm = []byte(q.PostForm.Encode()), true
		return true
	}
	return q.ContentLength <= 0
}

// serverBodyTypes are the types of the bodies that net/http hands to a handler.
var serverBodyTypes = []string{"*http.body", "*http.expectContinueReader", "*http.http2requestBody", "*http2.requestBody"}

// hasJSONContentType reports whether the request declares its body as JSON.
func (req *Request) hasJSONContentType() bool {
	media := req.HTTP.Header.Get("Content-Type")
	var err error
	if media != "application/json" {
		media, _, err = mime.ParseMediaType(media)
	}
	return err == nil && len(req.HTTP.Header["Content-Encoding"]) == 0 &&
		(media == "application/json" || strings.HasSuffix(media, "+json"))
}

// parseJSONBody returns the body as a JSON document, or nil if it is not JSON. A malformed
// document, including one with a duplicate member, is refused: the service might read a
// different key from it. A body that starts like an object is also read if it is not
// declared as JSON, because the service may do the same.
func (req *Request) parseJSONBody() (jsontext.Value, *idem.Error) {
	if req.jsonChecked {
		return req.doc, req.refused
	}
	req.jsonChecked = true
	trimmed := bytes.TrimLeft(req.Body, " \t\r\n")
	says := req.hasJSONContentType()
	if len(trimmed) == 0 || !says && trimmed[0] != '{' {
		return nil, nil
	}
	doc := jsontext.Value(req.Body)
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

// AcceptInvalidUTF8 lets values be read from a JSON body whose only fault is invalid UTF-8.
func (req *Request) AcceptInvalidUTF8() {
	if _, refused := req.parseJSONBody(); refused != nil {
		if doc := jsontext.Value(req.Body).Clone(); doc.Format(jsontext.AllowInvalidUTF8(true)) == nil {
			req.doc, req.refused = doc, nil
		}
	}
}

// ValueAtPointer returns the value that pointer points to in the body.
func (req *Request) ValueAtPointer(pointer string) (jsontext.Value, bool, *idem.Error) {
	if req.form != nil {
		return req.form.valueAtPointer(pointer)
	}
	doc, err := req.parseJSONBody()
	if err != nil || doc == nil {
		return nil, false, err
	}
	v, ok := LookupJSONPointer(doc, jsontext.Pointer(pointer))
	return v, ok, nil
}

// WithoutQuery returns the request as if it had no query.
func (req *Request) WithoutQuery() *Request {
	if req.Decoded != nil {
		return req.Decoded.WithoutQuery()
	}
	bare, address := *req, *req.HTTP.URL
	address.RawQuery = ""
	bare.HTTP = req.HTTP.WithContext(req.HTTP.Context())
	bare.HTTP.URL = &address
	return &bare
}

// CanIgnoreJSONFields reports whether ignore can apply to a request.
func (req *Request) CanIgnoreJSONFields() bool {
	body := cmp.Or(req.Decoded, req)
	return body.hasJSONContentType() || len(body.Body) == 0
}
