package payload

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"regexp"
	"strings"

	"github.com/onced/onced/idem"
)

// This file finds the field _method in a form of any size.

const (
	// maxFormHeldBack is how much of a form is searched before the service hears of it.
	maxFormHeldBack = 1 << 20
	// maxMethodField is how much of each field is looked at.
	maxMethodField = 256
)

// MethodCheck returns an error if a request must not name this method.
type MethodCheck func(method string) *idem.Error

var (
	// methodFieldName has the names that frameworks take for _method: PHP's .method, Rack's [_method] and Express's _method[].
	methodFieldName = regexp.MustCompile(`(?i)^[\s\[\]]*[_.]method\s*($|[\[\]])`)
	// nameOfPart is more lenient than package mime, as services are.
	nameOfPart = regexp.MustCompile(`(?i);\s*name=["']?([^"';]*)`)
)

// CheckURLEncodedMethodFields checks each _method in a query or form. Rack 2 also separates fields by a semicolon.
func CheckURLEncodedMethodFields(form io.ByteReader, check MethodCheck) *idem.Error {
	var field []byte
	for {
		c, err := form.ReadByte()
		if err == nil && c != '&' && c != ';' {
			field = append(field[:min(len(field), maxMethodField)], c)
			continue
		}

		if name, value, _ := strings.Cut(string(field), "="); methodFieldName.MatchString(queryUnescapeOrKeep(name)) {
			if e := check(queryUnescapeOrKeep(value)); e != nil {
				return e
			}
		}
		if err != nil {
			return nil
		}
		field = field[:0]
	}
}

func checkMultipartMethodFields(parts *multipart.Reader, check MethodCheck) *idem.Error {
	for {
		part, err := parts.NextPart()
		if err != nil {
			return nil
		}
		name := part.FormName()
		if m := nameOfPart.FindStringSubmatch(part.Header.Get("Content-Disposition")); m != nil && !methodFieldName.MatchString(name) {
			name = m[1]
		}
		if methodFieldName.MatchString(name) && part.FileName() == "" {
			value, _ := io.ReadAll(io.LimitReader(part, maxMethodField)) // the service gets that error
			if e := check(string(value)); e != nil {
				return e
			}
		}
	}
}

// newFormSearch returns the search for a body of this type, or nil if that is no form.
// Rack reads a body without a type or a boundary as urlencoded.
func newFormSearch(contentType string, check MethodCheck) func(io.Reader) *idem.Error {
	switch media := strings.ToLower(strings.TrimSpace(contentType)); {
	case media == "", strings.HasPrefix(media, "application/x-www-form-urlencoded"),
		strings.HasPrefix(media, "multipart/") && !strings.Contains(media, "boundary"):
		return func(form io.Reader) *idem.Error { return CheckURLEncodedMethodFields(bufio.NewReader(form), check) }
	case strings.HasPrefix(media, "multipart/"):
		_, params, err := mime.ParseMediaType(contentType)
		boundary := params["boundary"]
		if err != nil { // as for a boundary with = and without quotes, which services accept
			_, boundary, _ = strings.Cut(contentType, "boundary=")
			boundary, _, _ = strings.Cut(boundary, ";")
		}
		return func(form io.Reader) *idem.Error {
			return checkMultipartMethodFields(multipart.NewReader(form, boundary), check)
		}
	}
	return nil
}

// CheckMethodFieldsInBody checks each _method in the form of q, and returns q with a body that can be read again.
func CheckMethodFieldsInBody(q *http.Request, check MethodCheck) (*http.Request, *idem.Error) {
	search := newFormSearch(q.Header.Get("Content-Type"), check)
	if search == nil || q.Body == nil || q.Body == http.NoBody {
		return q, nil
	}

	start, err := io.ReadAll(io.LimitReader(q.Body, maxFormHeldBack))
	plain, undecoded := Decompress(start, q.Header["Content-Encoding"], maxFormHeldBack)
	if undecoded != nil {
		plain = start
	}
	if e := search(bytes.NewReader(plain)); e != nil {
		return q, e
	}

	var body io.Reader = bytes.NewReader(start)
	switch {
	case err != nil:
		body = io.MultiReader(body, failingReader{err})
	case len(start) == maxFormHeldBack:
		body = searchWhileReading(q.Context(), io.MultiReader(body, q.Body), search)
	}
	passed := *q
	passed.Body = struct {
		io.Reader
		io.Closer
	}{body, q.Body}
	return &passed, nil
}

type failingReader struct{ err error }

// Read implements io.Reader.
func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

// searchedUpload passes on only what its search has seen, so a service never gets the end of a refused form.
type searchedUpload struct {
	body     *bufio.Reader
	toSearch *io.PipeWriter
	ended    chan struct{}
	refusal  *idem.Error // valid once ended is closed
}

func searchWhileReading(ctx context.Context, body io.Reader, search func(io.Reader) *idem.Error) *searchedUpload {
	form, toSearch := io.Pipe()
	u := &searchedUpload{body: bufio.NewReader(body), toSearch: toSearch, ended: make(chan struct{})}
	go func() {
		defer close(u.ended)
		defer form.Close()
		defer context.AfterFunc(ctx, func() { form.Close() })()
		u.refusal = search(form)
		if u.refusal == nil && ctx.Err() != nil {
			u.refusal = &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the request has ended before its body"}
		}
	}()
	return u
}

// Read implements io.Reader.
func (u *searchedUpload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if err == nil {
		_, err = u.body.Peek(1) // so that the last bytes come with their EOF
	}

	_, _ = u.toSearch.Write(p[:n])
	_, closed := u.toSearch.Write(nil) // returns once the search asks for more, or has ended
	if err != nil || closed != nil {
		u.toSearch.Close()
		<-u.ended
		if u.refusal != nil {
			return 0, MethodOverrideError{u.refusal}
		}
	}
	return n, err
}

// MethodOverrideError ends the body of a POST whose _method was found only after it had begun to pass.
type MethodOverrideError struct{ Refusal *idem.Error }

// Error implements error.
func (e MethodOverrideError) Error() string { return e.Refusal.Detail }
