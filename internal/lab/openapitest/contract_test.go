package openapitest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

const sampleDocument = `
openapi: 3.1.0
info: {title: t, version: "1"}
paths:
  /things/{id}:
    parameters:
      - {name: id, in: path, required: true, schema: {type: string, pattern: "^[a-z]+$"}}
    post:
      operationId: make
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, additionalProperties: false, properties: {n: {type: integer}}}
      responses:
        "200":
          description: Made.
          headers: {X-Count: {schema: {type: string, pattern: "^[0-9]+$"}}}
          content:
            application/json:
              schema: {type: object, required: [ok], additionalProperties: true, properties: {ok: {type: boolean}}}
        "204": {description: Nothing to do.}
        "400": {description: No., content: {text/plain: {schema: {type: string}}}}
    get:
      operationId: look
      parameters:
        - {name: limit, in: query, schema: {type: integer, minimum: 1}}
      responses:
        default: {description: Anything., content: {text/plain: {schema: {type: string}}}}
`

// Each kind of fault is reported, and nothing else is.
func TestTransportReportsEachContractViolation(t *testing.T) {
	t.Parallel()
	contract, err := Load([]byte(sampleDocument))
	if err != nil {
		t.Fatal(err)
	}

	var response atomic.Value
	type reply struct {
		status                   int
		contentType, count, body string
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		a := response.Load().(reply)
		w.Header().Set("Content-Type", a.contentType)
		if a.count != "" {
			w.Header().Set("X-Count", a.count)
		}
		w.WriteHeader(a.status)
		_, _ = io.WriteString(w, a.body)
	}))
	defer server.Close()

	good := reply{200, "application/json", "7", `{"ok":true}`}
	for _, c := range []struct {
		name, method, path, body string
		response                 reply
		want                     string
	}{
		{"fits", "POST", "/things/a", `{"n":1}`, good, ""},
		{"forbidden and accepted", "POST", "/things/a", `{"m":1}`, good, "forbids the request"},
		{"forbidden and refused", "POST", "/things/a", `{"m":1}`, reply{400, "text/plain", "", "no"}, ""},
		{"forbidden and failed", "POST", "/things/A", `{}`, reply{500, "text/plain", "", "oh"}, "forbids the request"},
		{"undescribed status", "POST", "/things/a", `{}`, reply{201, "application/json", "", `{"ok":true}`}, "status is not supported"},
		{"other body", "POST", "/things/a", `{}`, reply{200, "application/json", "7", `{}`}, "ok"},
		{"undescribed field", "POST", "/things/a", `{}`, reply{200, "application/json", "7", `{"ok":true,"later":1}`}, "later"},
		{"other type", "POST", "/things/a", `{}`, reply{200, "text/html", "7", `{"ok":true}`}, "text/html"},
		{"other header", "POST", "/things/a", `{}`, reply{200, "application/json", "x", `{"ok":true}`}, "X-Count"},
		{"unknown path, refused", "POST", "/other", `{}`, reply{404, "text/plain", "", ""}, ""},
		{"unknown path, accepted", "POST", "/other", `{}`, reply{200, "text/plain", "", ""}, "not described"},
		{"unknown method, accepted", "PUT", "/things/a", `{}`, reply{204, "", "", ""}, "not described"},
		{"default", "GET", "/things/a", ``, reply{418, "text/plain", "", "tea"}, ""},
		{"GET body, accepted", "GET", "/things/a", `{}`, reply{200, "text/plain", "", "tea"}, "forbids the request"},
		{"a number in the query", "GET", "/things/a?limit=5", ``, reply{200, "text/plain", "", "tea"}, ""},
		{"a wrong number, accepted", "GET", "/things/a?limit=0", ``, reply{200, "text/plain", "", "tea"}, "limit"},
		{"no body, accepted", "POST", "/things/a", ``, good, "a body is required"},
		{"HEAD", "HEAD", "/things/a", ``, reply{200, "text/plain", "", ""}, ""},
	} {
		var faults []string
		client := &http.Client{Transport: contract.Transport(http.DefaultTransport, func(format string, args ...any) {
			faults = append(faults, fmt.Sprintf(format, args...))
		})}
		response.Store(c.response)

		req, err := http.NewRequest(c.method, server.URL+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		if c.body != "" {
			req.Header.Set("Content-Type", "application/json")
		}
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}

		b, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil || c.response.status != 204 && c.method != "HEAD" && string(b) != c.response.body {
			t.Errorf("%s: the transport returned the body %q, %v, want %q unchanged", c.name, b, err, c.response.body)
		}
		got := strings.Join(faults, "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: reported %q, want %q", c.name, got, c.want)
		}
	}

	if got := fmt.Sprint(contract.UnseenResponses()); got != "[make 204]" {
		t.Errorf("UnseenResponses() = %s, want [make 204]", got)
	}
}

// A sample checks only the first exchanges of each kind.
func TestSampleChecksOnlyTheFirstExchanges(t *testing.T) {
	t.Parallel()
	contract, err := Load([]byte(sampleDocument))
	if err != nil {
		t.Fatal(err)
	}
	contract.LimitChecksPerResponse(2)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {}))
	defer server.Close()
	faults := 0
	client := &http.Client{Transport: contract.Transport(http.DefaultTransport, func(string, ...any) { faults++ })}
	for range 5 {
		res, err := client.Post(server.URL+"/things/a", "application/json", strings.NewReader(`{}`))
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
	}
	if faults != 2 {
		t.Errorf("%d of 5 exchanges were checked, want 2", faults)
	}
}

func TestLoadRefusesMalformedYAML(t *testing.T) {
	t.Parallel()
	if _, err := Load([]byte("openapi: [")); err == nil {
		t.Error("Load accepted malformed YAML")
	}
}
