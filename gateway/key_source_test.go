package gateway_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// B55: a request is refused if it has no key, a malformed one, or two that differ.
func TestB55_MissingOrMalformedKeysAreRefused(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	var rule gateway.Rule
	rule.Keys = []gateway.KeySource{
		{Kind: "body", Name: "/meta/key"},
		{Kind: "header", Name: "Idempotency-Key"},
		{Kind: "header", Name: "X-Request-Key"},
	}
	gw := startProxy(t, upstream, rule)
	const path = "/x?status=201"

	for name, c := range map[string]struct {
		resp testResponse
		code string
	}{
		"none":           {gw.post(path, "", `{}`), "idempotency_key_missing"},
		"empty":          {gw.post(path, "", `{}`, "Idempotency-Key", ""), "idempotency_key_missing"},
		"spaces":         {gw.post(path, "   ", `{}`), "idempotency_key_missing"},
		"long":           {gw.post(path, strings.Repeat("k", 256), `{}`), "idempotency_key_invalid"},
		"characters":     {gw.post(path, "order\t0001", `{}`), "idempotency_key_invalid"},
		"list":           {gw.post(path, "order-0001, order-0002", `{}`), "idempotency_key_invalid"},
		"body null":      {gw.post(path, "order-0001", `{"meta":{"key":null}}`), "idempotency_key_missing"},
		"body fraction":  {gw.post(path, "", `{"meta":{"key":12345678.5}}`), "idempotency_key_invalid"},
		"body line":      {gw.post(path, "", `{"meta":{"key":"a\nb"}}`), "idempotency_key_invalid"},
		"differ":         {gw.post(path, "order-0001", `{"meta":{"key":"order-0002"}}`), "idempotency_key_invalid"},
		"headers differ": {gw.post(path, "order-0001", `{}`, "X-Request-Key", "order-0002"), "idempotency_key_invalid"},
		"member twice":   {gw.post(path, "order-0001", `{"meta":{"key":"order-0001"},"meta":{"key":"order-0002"}}`), "invalid_request"},
		"malformed":      {gw.post(path, "order-0001", `{"meta":`), "invalid_request"},
		"typed as text":  {gw.post(path, "order-0001", `{"meta":{"key":"order-0002"}}`, "Content-Type", "text/plain"), "idempotency_key_invalid"},
	} {
		if c.resp.status != 400 || c.resp.code != c.code {
			t.Errorf("bad key (%s): response = %d %s %s, want 400 %s",
				name, c.resp.status, c.resp.code, c.resp.body, c.code)
		}
	}
	if n := runs.Load(); n != 0 {
		t.Fatalf("%d requests with a bad key reached the upstream, want none", n)
	}

	gw.assertStatusAndCode(gw.post(path, `"order-0001"`, `{"meta":{"key":"order-0001"}}`), 201, "") // the quoted form is the same key
	gw.assertStatusAndCode(gw.post(path, "", `{"meta":{"key":"order-0002"}}`), 201, "")
	gw.assertStatusAndCode(gw.post(path, "", `{}`, "X-Request-Key", "order-0003"), 201, "")
	// Others pass through, with or without a key.
	for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
		gw.assertStatusAndCode(gw.send(method, path, "x", ""), 201, "")
	}
}

// Every key that clients send is accepted, and different keys stay different.
func TestKey_MayHaveUnusualCharactersAndLengths(t *testing.T) {
	t.Parallel()
	b, at := startBankService(t)
	gw := b.startProxy(t, at, nil, gateway.Rule{})
	seven := idem.StoredKey("7", "")
	for _, key := range []string{"7", "12345", "dGhlIGtleQ+/==", "{0192f1a0-7b3c-4def-8123-456789abcdef}", seven, strings.Repeat("/", 255)} {
		first := gw.assertStatusAndCode(gw.postPayment(key, "X-User-Id: alice"), 200, "")
		gw.assertReplayed(first, gw.postPayment(key, "X-User-Id: alice"))
		gw.assertKeyStatus(t, idem.StoredKey(key, ""), "committed")
		b.assertPayments(t, "alice", key, 1)
	}
}

func TestKey_MatchesAcrossEncodingsAndKeepsIntegersExact(t *testing.T) {
	runAsMiddlewareAndProxy(t, func(t *testing.T, guard guardStarter) {
		var shop countingService
		gw, _ := guard(startCluster(t), shop.serveReceipt, gateway.Rule{Keys: []gateway.KeySource{
			{Kind: "header", Name: "Idempotency-Key"}, {Kind: "body", Name: "/id"},
		}})
		pay := func(key, who string) testResponse { return gw.post("/pay", key, "", "Authorization", who) }
		// The first is the record of a guard that has read the bytes of the second as Latin-1.
		gw.assertReplayed(pay("cafÃ©-1", "ann"), pay("café-1", "ann"))
		gw.assertReplayed(pay("voilÃ", "ann"), pay("voilà", "ann"))
		gw.assertStatusAndCode(pay("café-1", "bob"), 422, "idempotency_other_credentials")
		gw.assertReplayed(pay("café-2", "ann"), pay("caf\xe9-2", "ann"))
		gw.assertKeyStatus(t, idem.StoredKey("café-2", ""), "committed")
		for _, id := range []string{"9007199254740992", "9007199254740993", "-7"} {
			gw.assertReplayed(gw.post("/pay", "", `{"id":`+id+`}`), gw.post("/pay", "", `{"id": `+id+` }`))
			gw.assertKeyStatus(t, idem.StoredKey(id, ""), "committed")
		}
		for _, id := range []string{"7.0", "7e0", "7E3", strings.Repeat("9", 256)} {
			gw.assertStatusAndCode(gw.post("/pay", "", `{"id":`+id+`}`), 400, "idempotency_key_invalid")
		}
		shop.assertRuns(t, 6)
	})
}

func TestKey_Latin1AndUTF8MatchButNotAcrossLiveAndTestMode(t *testing.T) {
	t.Parallel()
	var shop countingService
	gw := startMiddleware(t, shop.serveReceipt, gateway.Rule{KeyMode: "/mode"})
	gw.assertReplayed(gw.post("/pay", "cafÃ©-1", `{"mode":"live"}`), gw.post("/pay", "café-1", `{"mode":"live"}`))
	gw.post("/pay", "café-1", `{"mode":"test"}`)
	shop.assertRuns(t, 2)
}

func TestKey_HeaderNameIsCaseInsensitive(t *testing.T) {
	t.Parallel()
	gw := startMiddleware(t, new(countingService).serveReceipt,
		gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "header", Name: "X-Request-ID"}}})
	gw.assertReplayed(gw.post("/", "", "", "X-Request-ID", "7"), gw.post("/", "", "", "X-Request-ID", "7"))
}

// A request without a key is refused, unless the rule allows it. A malformed key is
// always refused.
func TestKeyOptionalPassesRequestsWithoutAKey(t *testing.T) {
	t.Parallel()
	upstream, runs := startStatusEchoUpstream(t)
	strict := startProxy(t, upstream, gateway.Rule{})
	strict.assertStatusAndCode(strict.post("/x?status=201", "", "{}"), 400, "idempotency_key_missing")

	for name, keys := range map[string][]gateway.KeySource{
		"header": nil, "body": {{Kind: "body", Name: "/key"}, {Kind: "header", Name: "Idempotency-Key"}},
	} {
		runs.Store(0)
		gw := startProxy(t, upstream, gateway.Rule{KeyOptional: true, Keys: keys, MaxRequestBody: 100})
		for i := range 2 {
			resp := gw.assertStatusAndCode(gw.post("/x?status=201", "", `{"a":1}`), 201, "")
			if want := fmt.Sprintf(`{"run":%d}`, i+1); string(resp.body) != want {
				t.Errorf("optional key in the %s: response without a key = %s, want %s", name, resp.body, want)
			}
			if e := nodetest.Receive(t, gw.events); e.Outcome != "passed" || e.Code != "idempotency_key_missing" {
				t.Errorf("%s: event of a request without a key = %+v, want passed with idempotency_key_missing",
					name, e)
			}
		}

		gw.assertStatusAndCode(gw.post("/x?status=201", "   ", "{}"), 400, "idempotency_key_missing")
		gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", "{}"), 201, "")
		gw.assertStatusAndCode(gw.post("/x?status=201", "order-0001", "{}"), 201, "")
		if runs.Load() != 3 {
			t.Errorf("%s: the service ran %d times, want 3: twice without a key and once with one", name, runs.Load())
		}
	}

	inBody := startProxy(t, upstream,
		gateway.Rule{KeyOptional: true, Keys: []gateway.KeySource{{Kind: "body", Name: "/key"}}})
	first := inBody.assertStatusAndCode(inBody.post("/x?status=201", "", `{"key":"order-0001"}`), 201, "")
	inBody.assertReplayed(first, inBody.post("/x?status=201", "", `{"key":"order-0001"}`))

	// Without a key there is nothing to guard, so a large body passes too.
	gw := startProxy(t, upstream, gateway.Rule{KeyOptional: true, MaxRequestBody: 10})
	gw.assertStatusAndCode(gw.post("/x?status=201", "", strings.Repeat("x", 1000), "Content-Type", "text/plain"), 201, "")
}

func FuzzKeySource(f *testing.F) {
	for _, seed := range []string{"join:body:/a + header:b", "join:+", "join:join:query:a+query:b", "query:", "join:body:/a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var first, again gateway.KeySource
		if first.UnmarshalText([]byte(text)) != nil {
			return
		}
		if err := again.UnmarshalText([]byte(first.String())); err != nil || again != first {
			t.Errorf("key source %q is parsed as %v, and its String as %v (%v); want them equal",
				text, first, again, err)
		}
	})
}
