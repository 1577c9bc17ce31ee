package oncedtest_test

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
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

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/oncedtest"
)

var update = flag.Bool("update", false, "write "+lifetimesFile)

const (
	lifetimesFile = "../clients/vectors/lifetimes.json"
	day           = 24 * time.Hour
	uuid7         = "0189f7e4-3c00-7000-8000-000000000001" // created in 2023
	uuid7In2020   = "0176bb3e-6fff-7000-8000-000000000001" // its last millisecond
	uuid7In2021   = "0176bb3e-7000-7000-8000-000000000001" // its first
)

// scenarioStep is a jump of the clock or a call. Ran and Gets are what the state machine makes of a call.
type scenarioStep struct {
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

type lifetimeScenario struct {
	name        string
	keepForever []string // the other namespaces forget
	steps       []scenarioStep
}

func advanceClockStep(d time.Duration) scenarioStep { return scenarioStep{AdvanceMs: d.Milliseconds()} }

func payStep(namespace, ends string) scenarioStep {
	return scenarioStep{Namespace: namespace, Key: "charge:7001", Request: "first card", Ends: ends}
}

func (s scenarioStep) withKey(key string) scenarioStep      { s.Key = key; return s }
func (s scenarioStep) withOtherCard() scenarioStep          { s.Request = "second card"; return s }
func (s scenarioStep) withTTL(d time.Duration) scenarioStep { s.TTLMs = d.Milliseconds(); return s }
func (s scenarioStep) withRedriveFor(d time.Duration) scenarioStep {
	s.RedriveForMs = d.Milliseconds()
	return s
}

func lifetimeScenarios() []lifetimeScenario {
	const ms = time.Millisecond
	shop, mail := payStep("shop", "returns"), payStep("mail", "returns")
	keeps, none := []string{"shop"}, []string{}
	all := []lifetimeScenario{
		{"a key is forgotten after ttl and retention", none, []scenarioStep{
			shop, advanceClockStep(day - ms), shop, advanceClockStep(ms), shop,
			advanceClockStep(7*day - ms), shop, advanceClockStep(ms), shop,
		}},
		{"a failure is forgotten too", none, []scenarioStep{
			payStep("shop", "fails"), shop, advanceClockStep(day), shop, advanceClockStep(7 * day), shop,
		}},
		{"the retention begins when the call's own ttl ends", none, []scenarioStep{
			shop.withTTL(14 * day), advanceClockStep(9 * day), shop, advanceClockStep(12*day - ms), shop, advanceClockStep(ms), shop,
		}},
		{"namespaces are apart", none, []scenarioStep{
			shop, mail.withOtherCard(), payStep("default", "fails"), shop, mail, payStep("default", "returns"),
		}},
		{"only its own namespace keeps a key", keeps, []scenarioStep{
			shop, mail, advanceClockStep(9 * day), shop, mail, advanceClockStep(3650 * day), shop, shop.withOtherCard(), mail,
		}},
		{"a kept failure stays failed", keeps, []scenarioStep{payStep("shop", "fails"), advanceClockStep(400 * day), shop}},
		{"a released key is not kept", keeps, []scenarioStep{
			payStep("shop", "not_started"), advanceClockStep(day - ms), shop.withOtherCard(),
			advanceClockStep(ms), shop.withOtherCard(),
		}},
		{"an uncertain key is never forgotten", none, []scenarioStep{payStep("shop", "unknown"), advanceClockStep(400 * day), shop}},
		{"a UUIDv7 is refused for ever", none, []scenarioStep{
			shop.withKey(uuid7), advanceClockStep(day), shop.withKey(uuid7),
			advanceClockStep(7 * day), shop.withKey(uuid7), mail.withKey(uuid7),
		}},
		{"a time before 2021 is no creation time", none, []scenarioStep{
			shop, advanceClockStep(8 * day), shop.withKey(uuid7In2020), shop.withKey(uuid7In2021),
		}},
		{"the namespace default keeps a key too", []string{"default"}, []scenarioStep{
			payStep("default", "returns"), advanceClockStep(9 * day), payStep("default", "returns"),
		}},
		{"a redrive ends with its window", none, []scenarioStep{
			payStep("shop", "unknown").withRedriveFor(day), advanceClockStep(23 * time.Hour), payStep("shop", "unknown").withRedriveFor(day),
			advanceClockStep(time.Hour), shop.withRedriveFor(day),
		}},
		{"another card has another effect id", none, []scenarioStep{
			payStep("shop", "unbound").withRedriveFor(day), payStep("shop", "unbound").withRedriveFor(day),
			shop.withOtherCard().withRedriveFor(day),
		}},
		{"a released key stays for its window", none, []scenarioStep{
			payStep("shop", "not_started").withRedriveFor(3 * day), advanceClockStep(2 * day), shop.withOtherCard(),
			advanceClockStep(day), shop.withOtherCard(),
		}},
	}

	for seed := range uint64(4) {
		all = append(all, lifetimeScenario{fmt.Sprint("random calls ", seed+1), keeps, randomSteps(seed)})
	}
	return all
}

func randomSteps(seed uint64) (steps []scenarioStep) {
	rng := rand.New(rand.NewPCG(seed, 1))
	for n := range 60 {
		if rng.IntN(3) == 0 {
			steps = append(steps, advanceClockStep(pickRandom(rng, time.Hour, 23*time.Hour, day, 7*day, 8*day, 400*day)))
		}
		s := payStep(pickRandom(rng, "shop", "mail"),
			pickRandom(rng, "returns", "returns", "fails", "not_started", "not_started", "unbound", "unbound", "unknown"))
		s = s.withKey(fmt.Sprint("charge:", 7001+n/15)).
			withTTL(pickRandom(rng, 0, 0, time.Hour, 14*day)).
			withRedriveFor(pickRandom(rng, 0, 7*day, 30*day))
		if rng.IntN(4) == 0 {
			s = s.withOtherCard()
		}
		steps = append(steps, s)
		if s.RedriveForMs != 0 && s.Ends != "returns" { // the pause before a redrive is no part of these cases
			steps = append(steps, advanceClockStep(time.Hour))
		}
	}
	return steps
}

func pickRandom[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// runAndRecordResults fills in what becomes of each call.
func (sc *lifetimeScenario) runAndRecordResults(t *testing.T) {
	cluster := oncedtest.New(t)
	for _, name := range []string{"default", "shop", "mail"} {
		if !slices.Contains(sc.keepForever, name) {
			cluster.ForgetAfterRetention(name)
		}
	}

	var effects []string
	for i := range sc.steps {
		s := &sc.steps[i]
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
		s.Gets = describeOutcome(out.Value, err)
		_ = c.Close() // it waits until a doubt is recorded
	}
}

func describeOutcome(value int, err error) string {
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

// secretRedactionCases returns values with and without secrets, and whether a replay has each redacted.
func secretRedactionCases(t *testing.T) (lines []any) {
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
func TestLifetimesFileMatchesTheStateMachine(t *testing.T) {
	t.Parallel()
	var cases []string
	for _, sc := range lifetimeScenarios() {
		sc.runAndRecordResults(t)
		cases = append(cases, fmt.Sprintf("    {\"name\": %s, \"keepForever\": %s, \"steps\": [\n%s\n    ]}",
			toJSONLine(sc.name), toJSONLine(sc.keepForever), toJSONLines("      ", sc.steps)))
	}
	got := fmt.Appendf(nil, "{\n  \"format\": 1,\n  \"cases\": [\n%s\n  ],\n  \"results\": [\n%s\n  ]\n}\n",
		strings.Join(cases, ",\n"), toJSONLines("    ", secretRedactionCases(t)))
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
			"To see how, run go test ./oncedtest -run TestLifetimesFileMatchesTheStateMachine -update, and git diff", lifetimesFile)
	}
}

func toJSONLine(value any) string {
	text, err := json.Marshal(value, json.Deterministic(true), jsontext.SpaceAfterColon(true), jsontext.SpaceAfterComma(true))
	if err != nil {
		panic(err)
	}
	return string(text)
}

func toJSONLines[T any](indent string, values []T) string {
	var all []string
	for _, value := range values {
		all = append(all, indent+toJSONLine(value))
	}
	return strings.Join(all, ",\n")
}
