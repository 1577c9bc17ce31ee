package main

import (
	"net/http"
	"strings"
	"testing"
)

func TestParseResponseChecksTheWholeBody(t *testing.T) {
	const receipt = "order 0 line 1;"
	for name, c := range map[string]struct {
		copies                  int
		body, replayed, omitted string
		bad                     bool
	}{
		"whole":                  {3, strings.Repeat(receipt, 3), "", "", false},
		"short":                  {3, strings.Repeat(receipt, 2), "", "", true},
		"ends as another":        {2, receipt + "order 1 line 2;", "", "", true},
		"replay without a body":  {19000, "", "true", "true", true},
		"omitted without saying": {19000, "", "true", "", true},
	} {
		o := order{payment: payment{Copies: c.copies}}
		h := http.Header{"X-Receipt": {receipt}, "Idempotent-Replayed": {c.replayed}, "Onced-Response-Omitted": {c.omitted}}
		if resp := o.parseResponse(201, h, []byte(c.body)); (resp.BadBody != "") != c.bad {
			t.Errorf("%s: parsed response = %+v, want a bad body reported: %v", name, resp, c.bad)
		}
	}
}

func TestParseResponseAcceptsARefusalOnlyForALargeCommittedResponse(t *testing.T) {
	for _, c := range []struct {
		copies  int
		verdict string
		want    bool
	}{{19000, "committed", true}, {19000, "failed", false}, {9000, "committed", false}} {
		o := order{payment: payment{Copies: c.copies}}
		resp := o.parseResponse(409, nil, []byte(`{"code":"idempotency_duplicate","verdict":"`+c.verdict+`"}`))
		if resp.TooLarge != c.want || !resp.Final {
			t.Errorf("%d copies, %s: parsed response = %+v, want it final, and TooLarge: %v", c.copies, c.verdict, resp, c.want)
		}
	}
}

func TestSomeResponsesExceedTheLimit(t *testing.T) {
	oversized := 0
	for n := range 4000 {
		if o := newOrder(1, n, route{"gateway", plainPath}); o.Copies*len(ledgerEntry{Order: n, Line: n}.receipt()) > maxResponseBytes {
			oversized++
		}
	}
	if oversized < 10 {
		t.Errorf("%d of 4000 responses exceed the limit, want at least 10", oversized)
	}
}
