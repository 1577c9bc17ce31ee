package client_test

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/onced/onced/client"
	"github.com/onced/onced/oncedtest"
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

type (
	privateSecret  struct{ text string }
	secretBytes    []byte
	secretPIN      int
	blankedSecret  struct{ text string }
	lastFourDigits string
	hiddenIfSet    string
	privateLogin   struct{ user, password string }
	timeWithCents  struct {
		time.Time
		cents int
	}
)

func (s privateSecret) MarshalText() ([]byte, error) {
	return []byte("[REDACTED]"[:10*min(1, len(s.text))]), nil
}
func (secretBytes) MarshalText() ([]byte, error)      { return []byte("<secret>"), nil }
func (secretPIN) MarshalText() ([]byte, error)        { return []byte("****"), nil }
func (blankedSecret) MarshalJSON() ([]byte, error)    { return []byte("null"), nil }
func (s lastFourDigits) MarshalText() ([]byte, error) { return []byte("XXXX" + s[len(s)-4:]), nil }
func (s hiddenIfSet) MarshalText() ([]byte, error)    { return []byte("hidden"[:6*min(1, len(s))]), nil }

func (l privateLogin) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]string{"user": l.user, "password": "***"})
}

func TestRequest_IsRefusedBeforeTheClaimIfItsJSONLacksAField(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		request any
		part    string
	}{
		{payoutWithIgnoredField{5, "de01"}, "request.Account has the tag"},
		{map[string][]*payoutWithIgnoredField{"a": {nil, {5, "de01"}}}, "request[][].Account has the tag"},
		{map[string]any{"a": []any{1, &partlyExportedStruct{}}}, "request[][].cents is not exported"},
		{struct {
			Cents   int
			account string `json:"-"`
		}{5, "de01"}, "request.account has the tag"},
		{[]payoutOmittingAccount{{Cents: 5}, {5, "de01"}}, "request[].Account is left out"},
		{structEmbeddingTime{Cents: 5}, "request.Cents is left out"},
		{timeWithCents{cents: 5}, "request.cents is left out"},
		{structWithShadowedID{embeddedID{"de01"}, "b"}, "request.embeddedID.ID has the JSON name of another field"},
		{recursiveRequest{Next: &recursiveRequest{Load: partlyExportedStruct{}}}, "request.Next.Load.cents is not exported"},
		{payoutMaskingAccount{5, "de01"}, "request.Account is masked"},
		{[]maskedString{"de01"}, "request[] is masked"},
		{map[maskedString]int{"de01": 5}, "request has keys that are masked"},
		{struct{ Key privateSecret }{privateSecret{"de01"}}, "request.Key.text is masked"},
		{privateSecret{"a"}, "request.text is masked"},
		{secretBytes("de01"), "request is masked"},
		{secretPIN(1234), "request is masked"},
		{blankedSecret{"de01"}, "request.text is masked"},
		{lastFourDigits("de014242"), "request is masked"},
		{hiddenIfSet("de01"), "request is masked"},
		{privateLogin{"ann", "de01"}, "request.password is masked"},
	} {
		by := oncedtest.New(t).Client()
		_, doErr := client.Do(t.Context(), by, client.Call{Key: key, Request: c.request},
			func(context.Context, client.Attempt) (int, error) { t.Errorf("a %T ran", c.request); return 1, nil }, client.FailOpen())
		_, reserveErr := by.Reserve(t.Context(), client.ReserveRequest{Key: key, Request: c.request})
		_, batchErr := by.Batch(t.Context(), client.ReserveRequest{Key: key, Request: c.request})

		for _, err := range []error{doErr, reserveErr, batchErr} {
			if text := fmt.Sprint(err); !errors.Is(err, client.ErrInvalid) ||
				!strings.Contains(text, c.part) || !strings.Contains(text, "nowarn") || strings.Contains(text, "de01") {
				t.Errorf("a %T got the error %v, want a refusal with %q and the tag, and without the value", c.request, err, c.part)
			}
		}
		if _, err := by.Get(t.Context(), client.GetRequest{Key: key}); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("after the refusal of a %T, Get returned %v, want no record", c.request, err)
		}
	}
}

type (
	upperCaseEnum  string
	numberedEnum   int
	privateDecimal struct {
		digits *big.Int
		exp    int
	}
	privateMarkdown struct{ lines []string }
	nullableText    struct {
		Text  string
		Valid bool
	}
	nullableTime struct {
		time.Time
		Valid bool
	}
	limitOrUnlimited struct {
		Cents     int
		Unlimited bool
	}
	priceWithDefault struct {
		Cents    int
		Currency string
	}
)

func (e upperCaseEnum) MarshalText() ([]byte, error) {
	return []byte(strings.ToUpper(strings.Replace(string(e), "0", "hidden", 1))), nil
}

func (e numberedEnum) MarshalText() ([]byte, error) {
	return []byte([]string{"hidden", "secret", "redacted"}[e]), nil
}

func (d privateDecimal) MarshalText() ([]byte, error) {
	return fmt.Append(nil, d.digits, "e", d.exp), nil
}
func (m privateMarkdown) MarshalJSON() ([]byte, error) { return json.Marshal(m.lines) }
func (n nullableText) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[bool]any{true: n.Text}[n.Valid])
}

func (n nullableTime) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[bool]any{true: n.Time}[n.Valid])
}

func (l limitOrUnlimited) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[bool]any{false: l.Cents, true: "unlimited"}[l.Unlimited])
}

func (p priceWithDefault) MarshalText() ([]byte, error) {
	return fmt.Append(nil, p.Cents, cmp.Or(p.Currency, "eur")), nil
}

func TestRequest_IsAcceptedIfItsJSONLacksOnlyWhatCannotMatter(t *testing.T) {
	t.Parallel()
	message, _ := structpb.NewStruct(map[string]any{"secret": "***"})
	for _, request := range []any{
		recursiveRequest{Next: &recursiveRequest{Load: 1}},
		[]*payoutWithIgnoredField{nil},
		payoutWithAccountInJSON{new(5), "de01", "why"},
		&payoutWithMutex{Cents: 5},
		structWithShadowedID{ID: "b"},
		[]any{time.Now(), big.NewInt(7), big.NewRat(1, 3), []byte("a"), json.RawMessage(`"***"`), json.Number("1.5")},
		[]any{net.IPv4(10, 0, 0, 1), netip.MustParseAddr("fe80::1%xxx"), sql.NullString{String: "a"}, slog.LevelWarn},
		[]any{timestamppb.Now(), message},
		[]upperCaseEnum{"", "hidden", "secret", "redacted", "xxx", "0", "***"},
		map[numberedEnum]numberedEnum{0: 1, 1: 2, 2: 0},
		privateDecimal{big.NewInt(1999), -2},
		privateMarkdown{[]string{"***Note***", "a \"secret\"\n"}},
		nullableText{Text: "left over"},
		nullableTime{time.Now(), true},
		priceWithDefault{5, "eur"},
		limitOrUnlimited{5, true},
		privateSecret{},
		struct {
			payoutWithIgnoredField `onced:"nowarn"` // as for a type of another module
			Password               privateSecret    `onced:"nowarn"`
		}{payoutWithIgnoredField{5, "de01"}, privateSecret{"de01"}},
		&struct {
			Cents int
			Trace string          `json:"-" onced:"nowarn"`
			Ctx   context.Context `json:"-"`
			Done  func()          `json:"-"`
			tries int             `onced:"nowarn"`
			mu    sync.Mutex
			log   *slog.Logger
			db    *sql.DB
		}{tries: 1, mu: sync.Mutex{}, log: slog.Default(), db: nil},
	} {
		by, log := newClientCapturingWarnings(t)
		for i := range 2 {
			if out, err := doReturningValue(t, by, request, 1); err != nil || out.Replayed != (i == 1) || log.Len() > 0 {
				t.Errorf("call %d with a %T: replayed %t, error %v, log %q", i+1, request, out.Replayed, err, log)
			}
		}
	}
}

type (
	orderWithItems struct {
		ID    int
		Items []itemOfOrder
	}
	itemOfOrder struct {
		SKU   string
		Order *orderWithItems `json:"-"`
	}
	categoryWithParent struct {
		parent   *categoryWithParent
		Children []*categoryWithParent
	}
	categoryWithParentAndCode struct {
		parent *categoryWithParentAndCode
		code   string
	}
)

func TestRequest_MayHideABackReference(t *testing.T) {
	t.Parallel()
	order := &orderWithItems{ID: 1}
	order.Items = []itemOfOrder{{"linked", order}, {"not linked", nil}}
	stray := orderWithItems{ID: 2, Items: order.Items}
	root := &categoryWithParent{}
	root.Children = []*categoryWithParent{{parent: root}}

	for name, c := range map[string]struct {
		request any
		refused bool
	}{
		"an order":                          {order, false},
		"a copy of an order":                {*order, false},
		"a slice with a copy of an order":   {[]orderWithItems{*order}, false},
		"a tree":                            {root, false},
		"an item without its order":         {order.Items[0], true},
		"an item beside its order":          {[]any{order, order.Items[0]}, true},
		"items of another order":            {&stray, true},
		"items of another order, in a copy": {stray, true},
		"a branch without its parent":       {root.Children[0], true},
		"another field behind a reference":  {categoryWithParentAndCode{parent: nil, code: "a"}, true},
	} {
		_, err := oncedtest.New(t).Client().Reserve(t.Context(), client.ReserveRequest{Key: key, Request: c.request})
		if c.refused && !errors.Is(err, client.ErrInvalid) || !c.refused && err != nil {
			t.Errorf("%s got the error %v, want refused = %v", name, err, c.refused)
		}
	}
}
