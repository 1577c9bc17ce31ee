package oncedtest_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

var update = flag.Bool("update", false, "write "+lifetimesFile)

const (
	lifetimesFile = "../clients/vectors/lifetimes.json"
	day           = 24 * time.Hour
	uuid7         = "0189f7e4-3c00-7000-8000-000000000001" // created in 2023
)

// step is a jump of the clock or a call. Ran and Gets are what the state machine makes of a call.
type step struct {
	AdvanceMs    int64  `json:"advanceMs,omitzero"`
	Namespace    string `json:"namespace,omitzero"`
	Key          string `json:"key,omitzero"`
	Request      string `json:"request,omitzero"`
	TTLMs        int64  `json:"ttlMs,omitzero"`
	RedriveForMs int64  `json:"redriveForMs,omitzero"`
	Ends         string `json:"ends,omitzero"` // returns, fails, not_started, unbound or unknown
	Ran          string `json:"ran,omitzero"`
	Gets         string `json:"gets,omitzero"`
}

type story struct {
	name        string
	keepForever []string
	steps       []step
}

func later(d time.Duration) step { return step{AdvanceMs: d.Milliseconds()} }

func pay(namespace, ends string) step {
	return step{Namespace: namespace, Key: "charge:7001", Request: "first card", Ends: ends}
}

func (s step) key(key string) step         { s.Key = key; return s }
func (s step) otherCard() step             { s.Request = "second card"; return s }
func (s step) ttl(d time.Duration) step    { s.TTLMs = d.Milliseconds(); return s }
func (s step) window(d time.Duration) step { s.RedriveForMs = d.Milliseconds(); return s }

func stories() []story {
	const ms = time.Millisecond
	shop, mail := pay("shop", "returns"), pay("mail", "returns")
	keeps, none := []string{"shop"}, []string{}
	all := []story{
		{"a key is forgotten after ttl and retention", none, []step{shop, later(day - ms), shop, later(ms), shop, later(7*day - ms), shop, later(ms), shop}},
		{"a failure is forgotten too", none, []step{pay("shop", "fails"), shop, later(day), shop, later(7 * day), shop}},
		{"the retention begins when the call's own ttl ends", none, []step{
			shop.ttl(14 * day), later(9 * day), shop, later(12*day - ms), shop, later(ms), shop,
		}},
		{"namespaces are apart", none, []step{shop, mail.otherCard(), pay("default", "fails"), shop, mail, pay("default", "returns")}},
		{"only its own namespace keeps a key", keeps, []step{shop, mail, later(9 * day), shop, mail, later(3650 * day), shop, shop.otherCard(), mail}},
		{"a kept failure stays failed", keeps, []step{pay("shop", "fails"), later(400 * day), shop}},
		{"a released key is not kept", keeps, []step{pay("shop", "not_started"), later(day - ms), shop.otherCard(), later(ms), shop.otherCard()}},
		{"an uncertain key is never forgotten", none, []step{pay("shop", "unknown"), later(400 * day), shop}},
		{"a UUIDv7 is refused for ever", none, []step{shop.key(uuid7), later(day), shop.key(uuid7), later(7 * day), shop.key(uuid7), mail.key(uuid7)}},
		{"a redrive ends with its window", none, []step{
			pay("shop", "unknown").window(day), later(23 * time.Hour), pay("shop", "unknown").window(day),
			later(time.Hour), shop.window(day),
		}},
		{"another card has another effect id", none, []step{
			pay("shop", "unbound").window(day), pay("shop", "unbound").window(day),
			shop.otherCard().window(day),
		}},
		{"a released key stays for its window", none, []step{
			pay("shop", "not_started").window(3 * day), later(2 * day), shop.otherCard(),
			later(day), shop.otherCard(),
		}},
	}
	for seed := range uint64(4) {
		all = append(all, story{fmt.Sprint("random calls ", seed+1), keeps, randomSteps(seed)})
	}
	return all
}

func randomSteps(seed uint64) (steps []step) {
	dice := rand.New(rand.NewPCG(seed, 1))
	for n := range 60 {
		if dice.IntN(3) == 0 {
			steps = append(steps, later(oneOf(dice, time.Hour, 23*time.Hour, day, 7*day, 8*day, 400*day)))
		}
		s := pay(oneOf(dice, "shop", "mail"), oneOf(dice, "returns", "returns", "fails", "not_started", "not_started", "unbound", "unbound", "unknown"))
		s = s.key(fmt.Sprint("charge:", 7001+n/15)).ttl(oneOf(dice, 0, 0, time.Hour, 14*day)).window(oneOf(dice, 0, 7*day, 30*day))
		if dice.IntN(4) == 0 {
			s = s.otherCard()
		}
		steps = append(steps, s)
		if s.RedriveForMs != 0 && s.Ends != "returns" { // the pause before a redrive is no part of these cases
			steps = append(steps, later(time.Hour))
		}
	}
	return steps
}

func oneOf[T any](dice *rand.Rand, choices ...T) T { return choices[dice.IntN(len(choices))] }

// play fills in what becomes of each call.
func (st *story) play(t *testing.T) {
	cluster := oncedtest.New(t)
	for _, name := range st.keepForever {
		cluster.KeepForever(name)
	}
	var effects []string
	for i := range st.steps {
		s := &st.steps[i]
		if s.AdvanceMs != 0 {
			cluster.Advance(time.Duration(s.AdvanceMs) * time.Millisecond)
			continue
		}
		c := cluster.Client(client.WithNamespace(s.Namespace), client.WithLogger(slog.New(slog.DiscardHandler)))
		call := client.Call{
			Key:        s.Key,
			Request:    s.Request,
			TTL:        time.Duration(s.TTLMs) * time.Millisecond,
			RedriveFor: time.Duration(s.RedriveForMs) * time.Millisecond,
		}
		out, err := client.Do(t.Context(), c, call, func(_ context.Context, a client.Attempt) (int, error) {
			s.Ran = fmt.Sprint("attempt ", a.Number)
			if a.EffectID != "" {
				if !slices.Contains(effects, a.EffectID) {
					effects = append(effects, a.EffectID)
				}
				s.Ran += fmt.Sprint(", effect ", slices.Index(effects, a.EffectID)+1)
			}
			cause := errors.New(s.Ends)
			return i, map[string]error{
				"fails":       client.Failed("prohibited", cause),
				"not_started": client.NotStarted(cause),
				"unbound":     client.Unbound(cause),
				"unknown":     cause,
			}[s.Ends]
		})
		s.Gets = describe(out.Value, err)
		_ = c.Close() // it waits until a doubt is recorded
	}
}

func describe(value int, err error) string {
	if failed, ok := errors.AsType[*client.FailedError](err); ok {
		return failed.Code
	}
	if _, ok := errors.AsType[*client.UncertainError](err); ok {
		return string(idem.CodeUncertain)
	}
	if _, ok := errors.AsType[*client.NotStartedError](err); ok {
		return "not_started"
	}
	if problem, ok := errors.AsType[*idem.Error](err); ok {
		return strings.TrimSpace(string(problem.Code) + " " + problem.Verdict)
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("value ", value)
}

// results returns values with and without secrets, and whether a replay has each redacted.
func results(t *testing.T) (lines []any) {
	values := []any{
		"paid",
		map[string]any{"secretary": 1, "note": "the password"},
		`{"secret":1}`, "task_test_1", "AKIA" + strings.Repeat("A", 17),
		"sk_test_1",
		[]any{"a ghp_" + strings.Repeat("a", 16)},
		"eyJa.b.c", "AKIA" + strings.Repeat("A", 16), "S" + strings.Repeat("A", 55), "-----BEGIN RSA PRIVATE KEY-----",
	}
	for name := range strings.FieldsSeq("password passwd secret client_secret apiKey access-token refresh_token " +
		"private_key Authorization cookie mnemonic seed") {
		values = append(values, []any{map[string]any{name: 1}})
	}
	c := oncedtest.New(t).Client(client.WithLogger(slog.New(slog.DiscardHandler)))
	for i, value := range values {
		out, err := client.Do(t.Context(), c, client.Call{Key: fmt.Sprint("result-", 100+i)},
			func(context.Context, client.Attempt) (any, error) { return value, nil })
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, map[string]any{"value": value, "redacted": len(out.Record.Redacted) > 0})
	}
	return lines
}

// The file has what the state machine returns. The clusters in memory of the other languages are tested against it.
func TestLifetimes(t *testing.T) {
	t.Parallel()
	var cases []string
	for _, st := range stories() {
		st.play(t)
		cases = append(cases, fmt.Sprintf("    {\"name\": %s, \"keepForever\": %s, \"steps\": [\n%s\n    ]}",
			line(st.name), line(st.keepForever), lines("      ", st.steps)))
	}
	got := fmt.Appendf(nil, "{\n  \"format\": 1,\n  \"cases\": [\n%s\n  ],\n  \"results\": [\n%s\n  ]\n}\n",
		strings.Join(cases, ",\n"), lines("    ", results(t)))
	if *update {
		if err := os.WriteFile(lifetimesFile, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(lifetimesFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the state machine does not respond as %s says. "+
			"To see how, run go test ./oncedtest -run TestLifetimes -update, and git diff", lifetimesFile)
	}
}

func line(value any) string {
	text, err := json.Marshal(value, json.Deterministic(true), jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true))
	if err != nil {
		panic(err)
	}
	return string(text)
}

func lines[T any](indent string, values []T) string {
	var all []string
	for _, value := range values {
		all = append(all, indent+line(value))
	}
	return strings.Join(all, ",\n")
}
