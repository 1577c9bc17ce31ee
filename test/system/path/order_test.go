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
		"large replay":           {9000, "", "true", "true", false},
		"omitted without saying": {9000, "", "true", "", true},
		"omitted at first":       {9000, "", "", "true", true},
		"omitted though small":   {3, "", "true", "true", true},
	} {
		o := order{payment: payment{Copies: c.copies}}
		h := http.Header{"X-Receipt": {receipt}, "Idempotent-Replayed": {c.replayed}, "Onced-Response-Omitted": {c.omitted}}
		if resp := o.parseResponse(201, h, []byte(c.body)); (resp.BadBody != "") != c.bad {
			t.Errorf("%s: parsed response = %+v, want a bad body reported: %v", name, resp, c.bad)
		}
	}
}
