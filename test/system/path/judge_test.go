package main

import (
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

type orderHistory struct {
	orders []*order
	ledger []ledgerEntry
}

// Order 0 is replayed. 1 and 2 wait for a person, with and without an effect. 3 never ran.
// 4 was answered by a guard that died before it could record that.
func validHistory() *orderHistory {
	h := &orderHistory{ledger: []ledgerEntry{{Line: 1, Order: 0}, {Line: 2, Order: 1}, {Line: 3, Order: 4}}}
	for n, s := range []keyState{keyCommitted, keyListedUncertain, keyListedUncertain, keyFree, keyListedUncertain} {
		h.orders = append(h.orders, &order{payment: payment{Order: n}, Route: route{"gateway", plainPath}, State: s})
	}
	first, doubt := response{Status: 201, Receipt: "order 0 line 1;", Recorded: true}, response{Status: 409, Problem: "idempotency_uncertain"}
	h.orders[0].Answers = []response{first, first}
	h.orders[1].Answers = []response{doubt}
	h.orders[4].Answers = []response{{Status: 201, Receipt: "order 4 line 3;"}, doubt}
	return h
}

func TestJudge_PassesAValidHistory(t *testing.T) {
	h := validHistory()
	if j := judgeOrders(h.orders, h.ledger, plainPath); !j.passed() || j.orders != 5 || j.paid != 2 || j.listed != 3 || j.lostResponses != 1 {
		t.Errorf("judge = %+v, want a pass with 5 orders, 2 paid, 3 listed and 1 lost response", j)
	}
	if j := judgeOrders(h.orders, h.ledger, redrivenPath); j.orders != 0 || len(j.found) != 0 {
		t.Errorf("judge of a path without orders = %+v, want no orders and no violations", j)
	}
	if judgeOrders(h.orders[2:4], nil, plainPath).passed() {
		t.Error("a run without a paid order passes")
	}
}

func TestJudge_CountsTheRefusalOfALargeResponse(t *testing.T) {
	h := validHistory()
	h.orders[0].Answers = []response{{Status: 409, Problem: "idempotency_duplicate", TooLarge: true}}
	if j := judgeOrders(h.orders, h.ledger, plainPath); !j.passed() || j.tooLarge != 1 {
		t.Errorf("judge = %+v, want a pass with 1 response that was too large", j)
	}
}

func TestJudge_FindsEachKindOfViolation(t *testing.T) {
	for name, c := range map[string]struct {
		want  violation
		spoil func(*orderHistory)
	}{
		"second line":               {doubleRun, func(h *orderHistory) { h.ledger = append(h.ledger, ledgerEntry{9, 0, "other id", ""}) }},
		"second line, unanswered":   {doubleRun, func(h *orderHistory) { h.ledger = append(h.ledger, ledgerEntry{Line: 9, Order: 1}) }},
		"line of no order":          {doubleRun, func(h *orderHistory) { h.ledger = append(h.ledger, ledgerEntry{Line: 9, Order: 77}) }},
		"acknowledged line is gone": {lostEffect, func(h *orderHistory) { h.ledger = h.ledger[:2] }},
		"receipt of no line":        {lostEffect, func(h *orderHistory) { h.ledger[0].Line = 9 }},
		"committed without a line":  {lostEffect, func(h *orderHistory) { h.orders[2].State = keyCommitted }},
		"another's receipt":         {wrongResponse, func(h *orderHistory) { h.orders[0].Answers[1].Receipt = "order 1 line 2;" }},
		"no receipt":                {wrongResponse, func(h *orderHistory) { h.orders[0].Answers[1].Receipt = "" }},
		"wrong body":                {wrongResponse, func(h *orderHistory) { h.orders[0].Answers[1].BadBody = "0 bytes" }},
		"paid and free":             {forgottenOutcome, func(h *orderHistory) { h.orders[1].State = keyFree }},
		"recorded answer is gone":   {forgottenOutcome, func(h *orderHistory) { h.orders[0].State = keyListedUncertain }},
		"409 for an unpaid order":   {forgottenOutcome, func(h *orderHistory) { h.orders[3].Answers = []response{{Status: 409, TooLarge: true}} }},
		"uncertain and not listed":  {stuckKey, func(h *orderHistory) { h.orders[2].State = "uncertain" }},
		"pending for ever":          {stuckKey, func(h *orderHistory) { h.orders[3].State = "pending" }},
		"conflict with itself":      {stuckKey, func(h *orderHistory) { h.orders[3].Answers = []response{{Status: 422}} }},
		"held outcome is gone":      {forgottenOutcome, func(h *orderHistory) { h.orders[4].Held = true }},
		"tx needs an operator":      {stuckKey, func(h *orderHistory) { h.orders[2].Route.Path = txPath }},
		"tx is uncertain for good":  {stuckKey, func(h *orderHistory) { h.orders[1].Route.Path, h.orders[1].State = txPath, keyCommitted }},
		"message vanished":          {lostEffect, func(h *orderHistory) { h.orders[3].Unheard = 1 }},
	} {
		h := validHistory()
		c.spoil(h)
		if j := judgeOrders(h.orders, h.ledger, plainPath, txPath); j.passed() || !slices.Equal(slices.Collect(maps.Keys(j.found)), []violation{c.want}) {
			t.Errorf("%s: found %v, want %s", name, j.found, c.want)
		}
	}
}

func TestJudge_FindsAProgramWithoutLedgerEntries(t *testing.T) {
	if got := idleWriters([]*program{{name: "orm1"}, {name: "orm2"}}, []ledgerEntry{{Writer: "orm1"}}); !slices.Equal(got, []string{"orm2"}) {
		t.Errorf("programs without a line in the ledger = %v, want [orm2]", got)
	}
}

func TestJudge_FindsARouteWithoutReplays(t *testing.T) {
	h := validHistory()
	h.orders[0].Answers[1].Replayed = true
	h.orders[4].Route.Path = redrivenPath
	if got := routesWithoutReplay([]string{"gateway"}, h.orders); !slices.Equal(got, []string{"gateway/redriven"}) {
		t.Errorf("routes without a replay = %v, want [gateway/redriven]", got)
	}
}

func TestJudge_FindsDroppedAndDeadLetteredMessages(t *testing.T) {
	number := kgo.RecordHeader{Key: "message", Value: []byte("0")}
	reply := &kgo.Record{Topic: repliesTopic, Headers: []kgo.RecordHeader{number}, Value: []byte(`{"receipt":"order 0 line 1;","body":"order 0 line 1;"}`)}
	dead := func(cause string) *kgo.Record {
		return &kgo.Record{Topic: plainPath + deadLetterSuffix, Headers: []kgo.RecordHeader{number, {Key: "onced-cause", Value: []byte(cause)}}}
	}

	for name, c := range map[string]struct {
		path     string
		messages int
		got      []*kgo.Record
		want     []violation
	}{
		"handled":                  {txPath, 1, []*kgo.Record{reply}, nil},
		"delivered again":          {txPath, 1, []*kgo.Record{reply, reply}, nil},
		"dropped":                  {plainPath, 1, nil, []violation{lostEffect}},
		"the second is dropped":    {plainPath, 2, []*kgo.Record{reply, reply}, []violation{lostEffect}},
		"uncertain":                {plainPath, 1, []*kgo.Record{dead("idempotency_uncertain")}, nil},
		"dead letter of tx":        {txPath, 1, []*kgo.Record{dead("idempotency_uncertain")}, []violation{stuckKey}},
		"dead letter while it ran": {plainPath, 1, []*kgo.Record{dead("idempotency_in_flight")}, []violation{stuckKey}},
	} {
		o := &order{payment: payment{Copies: 1}, Route: route{consumerTier, c.path}, State: keyCommitted}
		q := &kafkaQueue{callers: newCallers(1, nil, nil, io.Discard)}
		for range c.messages {
			q.register(o)
		}
		for _, record := range c.got {
			q.receive(record)
		}

		if j := judgeOrders([]*order{o}, []ledgerEntry{{Line: 1}}, c.path); !slices.Equal(slices.Collect(maps.Keys(j.found)), c.want) {
			t.Errorf("%s: found %v, want %v", name, j.found, c.want)
		}
	}
}
