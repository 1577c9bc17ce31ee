package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"
)

type (
	payoutWithIgnoredField struct {
		Cents   int
		Account string `json:"-"`
	}
	// payoutOmittingAccount writes itself without its account, and payoutMaskingAccount with only the end of it.
	payoutOmittingAccount struct {
		Cents   int
		Account string
	}
	payoutMaskingAccount    payoutOmittingAccount
	payoutWithAccountInJSON struct {
		Cents   *int
		Account string
		Note    string `onced:"nowarn"`
	}
	embeddedID           struct{ ID string }
	structWithShadowedID struct {
		embeddedID
		ID string
	}
	payoutWithMutex struct {
		sync.Mutex
		Cents int
	}
	recursiveRequest struct {
		Next *recursiveRequest
		Load any
	}
)

func (p payoutOmittingAccount) MarshalJSON() ([]byte, error) { return json.Marshal(p.Cents) }

func (p payoutMaskingAccount) MarshalJSON() ([]byte, error) {
	return json.Marshal(fmt.Sprint(p.Cents, "****", p.Account[max(0, len(p.Account)-2):]))
}

func (p *payoutWithAccountInJSON) MarshalJSON() ([]byte, error) {
	return json.Marshal(fmt.Sprint(*p.Cents, strings.ToUpper(p.Account)))
}

func (p *payoutWithMutex) MarshalJSON() ([]byte, error) {
	p.Lock()
	defer p.Unlock()
	return json.Marshal(p.Cents)
}

func TestRequest_WarningNamesTheFieldMissingFromItsJSON(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request any
		part    string
	}{
		{payoutWithIgnoredField{5, "de01"}, "request.Account has the tag"},
		{map[string][]*payoutWithIgnoredField{"a": {nil, {5, "de01"}}}, "request[][].Account has the tag"},
		{[]payoutOmittingAccount{{Cents: 5}, {5, "de01"}}, "request[].Account is left out"},
		{payoutMaskingAccount{5, "de01"}, "request.Account is left out or masked"},
		{structWithShadowedID{embeddedID{"de01"}, "b"}, "request.ID has the JSON name of another field"},
		{recursiveRequest{Next: &recursiveRequest{Load: partlyExportedStruct{}}}, "request.Next.Load.cents is not exported"},
		{recursiveRequest{Next: &recursiveRequest{Load: 1}}, ""},
		{[]*payoutWithIgnoredField{nil}, ""},
		{payoutWithAccountInJSON{new(5), "de01", "why"}, ""},
		{&payoutWithMutex{Cents: 5}, ""},
		{struct {
			Cents int
			Trace string          `json:"-" onced:"nowarn"`
			Ctx   context.Context `json:"-"`
			Done  func()          `json:"-"`
			tries int             `onced:"nowarn"`
		}{tries: 1}, ""},
	} {
		by, log := newClientCapturingWarnings(t)
		for range 2 {
			if _, err := doReturningValue(t, by, c.request, 1); err != nil {
				t.Fatalf("Do with a request of type %T failed: %v", c.request, err)
			}
		}

		text := log.String()
		if strings.Count(text, "\n") != min(1, len(c.part)) || !strings.Contains(text, c.part) || strings.Contains(text, "de01") {
			t.Errorf("a request of type %T logged %q, want the warning %q once and without the field's value",
				c.request, text, c.part)
		}
	}
}

func TestRequest_WarnsOnceAboutUnhashedFields(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request  any
		warnings int
	}{
		{partlyExportedStruct{"a", 5}, 1},
		{map[string]any{"a": []*partlyExportedStruct{nil, {}}}, 1},
		{[]maskedString{"pin"}, 1},
		{structEmbeddingTime{Cents: 5}, 1},
		{[]any{nil, time.Now(), big.NewInt(7), []byte("a"), json.RawMessage("1"), &struct {
			mu sync.Mutex
			A  int
			B  unexportedOnlyStruct `json:"-" onced:"nowarn"`
		}{mu: sync.Mutex{}}}, 0},
	} {
		by, log := newClientCapturingWarnings(t)
		for range 2 {
			if _, err := doReturningValue(t, by, c.request, 1); err != nil || strings.Count(log.String(), "not compared") != c.warnings {
				t.Errorf("Do with a request of type %T: error %v, log %q; want %d warnings about parts not compared",
					c.request, err, log, c.warnings)
			}
		}
	}
}
