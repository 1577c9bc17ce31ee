package openapitest

import (
	"bytes"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// checkRequest returns why op forbids a request. inPath has the escaped values of its path.
func (op *Operation) checkRequest(r *http.Request, inPath map[string]string, body []byte) error {
	for _, p := range op.Parameters {
		var values []string
		switch p.In {
		case "path":
			plain, err := url.PathUnescape(inPath[p.Name])
			if err != nil {
				return err
			}
			values = []string{plain}
		case "query":
			values = r.URL.Query()[p.Name]
		default:
			values = r.Header.Values(p.Name)
		}
		if err := p.check(values); err != nil {
			return fmt.Errorf("%s: %w", p.Name, err)
		}
	}

	switch {
	case len(body) == 0 && op.Body != nil && op.Body.Required:
		return errors.New("a body is required")
	case len(body) == 0:
		return nil
	case op.Body == nil:
		return errors.New("a body, and none is described")
	}
	return op.Body.Content.check(r.Header, body)
}

// checkResponse returns why op does not describe a response. If bodyRead is false, it checks
// only the status and the headers.
func (op *Operation) checkResponse(res *http.Response, body []byte, bodyRead bool) error {
	described := op.Responses[op.responseKeyFor(res.StatusCode)]
	if described == nil {
		return errors.New("the status is not supported")
	}
	for name, header := range described.Headers {
		if err := header.check(res.Header.Values(name)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	switch {
	case !bodyRead:
		return nil
	case len(described.Content) > 0:
		return described.Content.check(res.Header, body)
	case len(body) > 0:
		return errors.New("a body, and none is described")
	}
	return nil
}

// responseKeyFor returns the key of Responses for a status.
func (op *Operation) responseKeyFor(status int) string {
	if own := fmt.Sprint(status); op.Responses[own] != nil {
		return own
	}
	return "default"
}

// check returns an error unless each value fits, as a string or as the number or boolean
// that it spells.
func (p *Parameter) check(values []string) error {
	if len(values) == 0 && p.Required {
		return errors.New("it is required")
	}
	for _, text := range values {
		if p.Schema == nil || text == "" && p.AllowEmpty {
			continue
		}
		err := p.Schema.Validate(text)
		if err != nil && (strings.HasPrefix(text, `"`) || p.Schema.checkJSON([]byte(text)) != nil) {
			return err
		}
	}
	return nil
}

func (c Content) check(header http.Header, body []byte) error {
	kind, _, _ := mime.ParseMediaType(header.Get("Content-Type"))
	form, described := c[kind]
	switch {
	case !described:
		return fmt.Errorf("the type %q is not described", header.Get("Content-Type"))
	case strings.HasSuffix(kind, "json"):
		return form.Schema.checkJSON(body)
	case form.Schema != nil:
		return form.Schema.Validate(string(body))
	}
	return nil
}

// checkJSON validates JSON text. A nil Schema allows all of it.
func (s *Schema) checkJSON(text []byte) error {
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil || s == nil {
		return err
	}
	return s.Validate(value)
}
