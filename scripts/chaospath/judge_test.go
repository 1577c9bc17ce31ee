package main

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
)

type history struct {
	orders []*order
	ledger []entry
}

// Order 0 is replayed. 1 and 2 wait for a person, with and without an effect. 3 never ran.
// 4 was answered by a guard that died before it could record that.
func soundHistory() *history {
	h := &history{ledger: []entry{{Line: 1, Order: 0}, {Line: 2, Order: 1}, {Line: 3, Order: 4}}}
	for n, s := range []state{committed, listed, listed, free, listed} {
		h.orders = append(h.orders, &order{payment: payment{Order: n}, Route: route{"gateway", plain}, State: s})
	}
	first, doubt := answer{Status: 201, Receipt: "order 0 line 1;", Recorded: true}, answer{Status: 409, Problem: "idempotency_uncertain"}
	h.orders[0].Answers = []answer{first, first}
	h.orders[1].Answers = []answer{doubt}
	h.orders[4].Answers = []answer{{Status: 201, Receipt: "order 4 line 3;"}, doubt}
	return h
}

func TestJudge_SoundHistory(t *testing.T) {
	h := soundHistory()
	if v := judge(h.orders, h.ledger, plain); !v.passed() || v.orders != 5 || v.paid != 2 || v.listed != 3 || v.lostAnswers != 1 {
		t.Errorf("%+v", v)
	}
	if v := judge(h.orders, h.ledger, redriven); v.orders != 0 || len(v.found) != 0 {
		t.Errorf("another path is counted: %+v", v)
	}
	if judge(h.orders[2:4], nil, plain).passed() {
		t.Error("a run without a paid order passes")
	}
}

func TestJudge_SpoiltHistories(t *testing.T) {
	for name, c := range map[string]struct {
		want  violation
		spoil func(*history)
	}{
		"second line":               {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{9, 0, "other id"}) }},
		"second line, unanswered":   {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{9, 1, ""}) }},
		"line of no order":          {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{9, 77, ""}) }},
		"acknowledged line is gone": {lostEffect, func(h *history) { h.ledger = h.ledger[:2] }},
		"receipt of no line":        {lostEffect, func(h *history) { h.ledger[0].Line = 9 }},
		"committed without a line":  {lostEffect, func(h *history) { h.orders[2].State = committed }},
		"another's receipt":         {foreign, func(h *history) { h.orders[0].Answers[1].Receipt = "order 1 line 2;" }},
		"no receipt":                {foreign, func(h *history) { h.orders[0].Answers[1].Receipt = "" }},
		"wrong body":                {foreign, func(h *history) { h.orders[0].Answers[1].BadBody = "0 bytes" }},
		"paid and free":             {forgotten, func(h *history) { h.orders[1].State = free }},
		"recorded answer is gone":   {forgotten, func(h *history) { h.orders[0].State = listed }},
		"uncertain and not listed":  {stuck, func(h *history) { h.orders[2].State = "uncertain" }},
		"pending for ever":          {stuck, func(h *history) { h.orders[3].State = "pending" }},
		"conflict with itself":      {stuck, func(h *history) { h.orders[3].Answers = []answer{{Status: 422}} }},
	} {
		h := soundHistory()
		c.spoil(h)
		if v := judge(h.orders, h.ledger, plain); v.passed() || !slices.Equal(slices.Collect(maps.Keys(v.found)), []violation{c.want}) {
			t.Errorf("%s: found %v, want %s", name, v.found, c.want)
		}
	}
}

func TestRead_ChecksTheWholeBody(t *testing.T) {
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
		if a := o.read(201, h, []byte(c.body)); (a.BadBody != "") != c.bad {
			t.Errorf("%s: %+v", name, a)
		}
	}
}
