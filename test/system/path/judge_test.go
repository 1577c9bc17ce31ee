package main

import (
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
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
		t.Errorf("judge = %+v, want a pass with 5 orders, 2 paid, 3 listed and 1 lost response", v)
	}
	if v := judge(h.orders, h.ledger, redriven); v.orders != 0 || len(v.found) != 0 {
		t.Errorf("judge of a path without orders = %+v, want no orders and no violations", v)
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
		"second line":               {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{9, 0, "other id", ""}) }},
		"second line, unanswered":   {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{Line: 9, Order: 1}) }},
		"line of no order":          {doubleRun, func(h *history) { h.ledger = append(h.ledger, entry{Line: 9, Order: 77}) }},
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
		"held outcome is gone":      {forgotten, func(h *history) { h.orders[4].Held = true }},
		"tx needs an operator":      {stuck, func(h *history) { h.orders[2].Route.Path = tx }},
		"tx is uncertain for good":  {stuck, func(h *history) { h.orders[1].Route.Path, h.orders[1].State = tx, committed }},
		"message vanished":          {lostEffect, func(h *history) { h.orders[3].Unheard = 1 }},
	} {
		h := soundHistory()
		c.spoil(h)
		if v := judge(h.orders, h.ledger, plain, tx); v.passed() || !slices.Equal(slices.Collect(maps.Keys(v.found)), []violation{c.want}) {
			t.Errorf("%s: found %v, want %s", name, v.found, c.want)
		}
	}
}

func TestJudge_FindsAProgramWithoutLines(t *testing.T) {
	if got := idle([]*program{{name: "orm1"}, {name: "orm2"}}, []entry{{Writer: "orm1"}}); !slices.Equal(got, []string{"orm2"}) {
		t.Errorf("programs without a line in the ledger = %v, want [orm2]", got)
	}
}

func TestJudge_Messages(t *testing.T) {
	number := kgo.RecordHeader{Key: "message", Value: []byte("0")}
	reply := &kgo.Record{Topic: replies, Headers: []kgo.RecordHeader{number}, Value: []byte(`{"receipt":"order 0 line 1;","body":"order 0 line 1;"}`)}
	dead := func(cause string) *kgo.Record {
		return &kgo.Record{Topic: plain + deadLetters, Headers: []kgo.RecordHeader{number, {Key: "onced-cause", Value: []byte(cause)}}}
	}

	for name, c := range map[string]struct {
		path     string
		messages int
		got      []*kgo.Record
		want     []violation
	}{
		"handled":                  {tx, 1, []*kgo.Record{reply}, nil},
		"delivered again":          {tx, 1, []*kgo.Record{reply, reply}, nil},
		"dropped":                  {plain, 1, nil, []violation{lostEffect}},
		"the second is dropped":    {plain, 2, []*kgo.Record{reply, reply}, []violation{lostEffect}},
		"uncertain":                {plain, 1, []*kgo.Record{dead("idempotency_uncertain")}, nil},
		"dead letter of tx":        {tx, 1, []*kgo.Record{dead("idempotency_uncertain")}, []violation{stuck}},
		"dead letter while it ran": {plain, 1, []*kgo.Record{dead("idempotency_in_flight")}, []violation{stuck}},
	} {
		o := &order{payment: payment{Copies: 1}, Route: route{consumers, c.path}, State: committed}
		q := &queue{callers: newCallers(1, nil, nil, io.Discard)}
		for range c.messages {
			q.register(o)
		}
		for _, record := range c.got {
			q.receive(record)
		}

		if v := judge([]*order{o}, []entry{{Line: 1}}, c.path); !slices.Equal(slices.Collect(maps.Keys(v.found)), c.want) {
			t.Errorf("%s: found %v, want %v", name, v.found, c.want)
		}
	}
}

func TestUnrecordedAnswerInAnOutageIsHeld(t *testing.T) {
	c := newCallers(1, nil, nil, io.Discard)
	for _, c.holding = range []bool{false, true} {
		for _, a := range []answer{{Status: 201}, {Status: 503}} {
			o := c.next(route{"python", plain})
			if c.note(o, a, time.Now()); o.Held != (c.holding && a.paid()) {
				t.Errorf("unrecorded response %d with outage = %v: Held = %v, want %v",
					a.Status, c.holding, o.Held, !o.Held)
			}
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
			t.Errorf("%s: parsed response = %+v, want a bad body reported: %v", name, a, c.bad)
		}
	}
}
