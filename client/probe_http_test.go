package client_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/client"
)

// How the responses of a service are interpreted. Everything that is not listed is
// unknown.
func TestHTTPProbe_MapsResponsesToVerdicts(t *testing.T) {
	t.Parallel()
	statuses := []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}, {Status: 206, Verdict: "committed"}}
	for _, c := range []struct {
		status                  int
		body, verdict, response string
		final                   bool
	}{
		{200, `{"verdict":"committed","response":{"id":"ch_1"},"more":1}`, "committed", `{"id":"ch_1"}`, false},
		{200, `{"verdict":"not_applied","final":true}`, "not_applied", "", true},
		{200, `{"verdict":"committed","verdict":"failed"}`, "", "", false},
		{200, `{"Verdict":"committed"}`, "", "", false},
		{200, `{"id":"ch_1"}`, "", "", false},
		{200, `<p>Welcome`, "", "", false},
		{201, `{"verdict":"committed"}`, "", "", false},
		{500, `{"verdict":"committed"}`, "", "", false},
		{302, `{"verdict":"committed"}`, "", "", false},
		{404, ``, "not_applied", "", false},
		{206, `{"id":"ch_1"}`, "committed", `{"id":"ch_1"}`, false},
		{206, `paid`, "committed", `"paid"`, false},
	} {
		q := client.Question{URL: "http://shop/orders/7", Statuses: statuses, Transport: roundTripperFunc(func(req *http.Request) (*http.Response, error) {
			if req.Method != http.MethodGet || req.URL.String() != "http://shop/orders/7" || req.Header.Get("Authorization") != "Bearer x" {
				t.Errorf("the probe sent %s %s %v, want a GET of its URL with its Authorization",
					req.Method, req.URL, req.Header)
			}
			return &http.Response{StatusCode: c.status, Header: http.Header{"Location": {"/elsewhere"}}, Body: io.NopCloser(strings.NewReader(c.body))}, nil
		}), Header: func() (http.Header, error) { return http.Header{"Authorization": {"Bearer x"}}, nil }}

		found, err := q.Ask(t.Context(), nil)
		if err != nil || found.Verdict != c.verdict || string(found.Response) != c.response || found.Final != c.final {
			t.Errorf("Ask with the response %d %s = %+v, %v; want verdict %q, response %q, final %t",
				c.status, c.body, found, err, c.verdict, c.response, c.final)
		}
	}

	for text, ok := range map[string]bool{
		"200=committed": true, "404=not_applied": true, "410 = failed": true,
		"404=committed": false, "500=not_applied": false, "302=committed": false, "401=not_applied": false,
		"429=failed": false, "2xx=committed": false, "404=gone": false, "404": false,
		"404=failed": false, "202=committed": false,
	} {
		if err := new(client.StatusVerdict).UnmarshalText([]byte(text)); (err == nil) != ok {
			t.Errorf("StatusVerdict.UnmarshalText(%q) = %v, want it accepted: %t", text, err, ok)
		}
	}
}

// A proxy responds for a service that is down, and a cache returns a response from before
// the order was placed. To believe either would release a key whose request has taken
// effect.
func TestHTTPProbe_DistrustsProxyPagesAndCachedResponses(t *testing.T) {
	t.Parallel()
	const page = "<p>We are back soon"
	for _, c := range []struct {
		status                     int
		name, value, body, verdict string
	}{
		{404, "Content-Type", "text/html; charset=utf-8", page, ""},
		{200, "Content-Type", "text/html", page, ""},
		{404, "Content-Type", "text/html", "", "not_applied"}, // the default type in PHP
		{200, "Content-Type", "text/html", `{"id":7}`, "committed"},
		{200, "Content-Type", "application/json", `{"id":7`, ""},
		{404, "Age", "7", "", ""},
		{404, "Age", "0", "", "not_applied"},
		{200, "Age", "7", "", "committed"},
	} {
		q := client.Question{
			URL: "http://shop/orders/7", Statuses: []client.StatusVerdict{{Status: 404, Verdict: "not_applied"}, {Status: 200, Verdict: "committed"}},
			Transport: roundTripperFunc(func(*http.Request) (*http.Response, error) {
				return &http.Response{StatusCode: c.status, Header: http.Header{c.name: {c.value}}, Body: io.NopCloser(strings.NewReader(c.body))}, nil
			}),
		}
		if found, err := q.Ask(t.Context(), nil); found.Verdict != c.verdict {
			t.Errorf("Ask with the response %d and %s: %s = %+v, %v; want the verdict %q",
				c.status, c.name, c.value, found, err, c.verdict)
		}
	}
}

// If the body has a verdict, the mapping of the status does not matter.
func TestHTTPProbe_VerdictInTheBodyOverridesTheStatus(t *testing.T) {
	t.Parallel()
	for body, verdict := range map[string]string{
		`{"verdict":"unknown"}`:                  "unknown",
		`{"verdict":"not_applied","final":true}`: "not_applied",
		`{"verdict":"no fraud"}`:                 "committed",
		`{"verdict":"failed","id":7}`:            "committed",
		`{"id":7}`:                               "committed",
	} {
		q := client.Question{
			URL:      "http://shop/orders/7",
			Statuses: []client.StatusVerdict{{Status: 200, Verdict: "committed"}},
			Transport: roundTripperFunc(func(*http.Request) (*http.Response, error) {
				return &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader(body))}, nil
			}),
		}
		if found, err := q.Ask(t.Context(), nil); err != nil || found.Verdict != verdict {
			t.Errorf("Ask with the body %s = %+v, %v; want the verdict %s", body, found, err, verdict)
		}
	}
}

// The response is shown on a terminal, which interprets control characters, and it may
// contain text from customers.
func TestHTTPProbe_SanitizesAndTruncatesTheResponseText(t *testing.T) {
	t.Parallel()
	q := client.Question{URL: "http://shop/orders/7", Transport: roundTripperFunc(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: 200, Body: io.NopCloser(strings.NewReader("not paid\x1b[2K\r\n\tpäid\xff" + strings.Repeat("x", 1<<19)))}, nil
	})}
	found, err := q.Ask(t.Context(), nil)
	if err != nil || !strings.HasPrefix(found.Said, "200 OK\nnot paid?[2K\n\tpäid?x") || len(found.Said) > 10_000 {
		t.Errorf("Said = %.100q (%d bytes), %v; want control characters replaced, and at most 10,000 bytes",
			found.Said, len(found.Said), err)
	}
}
