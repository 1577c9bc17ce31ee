package compat

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	pay        = "namespaces/pay/"
	forEver    = "namespaces/kept/"
	payRequest = `"operation":"charge","request":{"b":[1.50,"é"],"a":1e2}`
	payOutcome = `,"response":{"charge":"ch_1","amount":10.50,"password":"x"}`
	redrive    = `,"redriveFor":"24h"`
)

func (s *site) reserve(key, attempt, more string) object {
	return s.ask("POST", pay+"reserve", fmt.Sprintf(`{"key":%q,"attemptId":"attempt-%s-of-the-test",%s%s}`, key, attempt, payRequest, more))
}

func (s *site) settle(verb, key string, token any, more string) {
	s.t.Helper()
	s.call("POST", pay+verb, fmt.Sprintf(`{"key":%q,"token":%q%s}`, key, token, more))
}

// abandon abandons the claim of a key's first attempt.
func (s *site) abandon(key string) {
	s.t.Helper()
	s.call("POST", pay+"abandon", fmt.Sprintf(`{"key":%q,"attemptId":"attempt-1-of-the-test"}`, key))
}

func (s *site) awaitStatus(key, status string) {
	nodetest.Eventually(s.t, key+" is "+status, func() bool { return s.call("GET", pay+"records/"+key, "")["status"] == status })
}

func (s *site) makeNamespaces() {
	s.call("PUT", "namespaces/pay", `{"ttl":"48h","lease":"1h","maxLease":"1h","redact":true,"maxResponseBytes":2048,"maxRecords":1000}`)
	s.call("PUT", "namespaces/web", `{"fingerprintWindow":"1h"}`)
	s.call("PUT", "namespaces/callers", `{}`)
}

// makeRecords stores a record in every status, and whatever else the release can store.
func (s *site) makeRecords(seen *observed) {
	claim := func(key, more string) any {
		grant := s.reserve(key, "1", `,"correlationId":"trace-7"`+more)
		if grant["token"] == nil {
			s.t.Fatalf("first reserve of %s = %v, want a grant with a fencing token", key, grant)
		}
		seen.Tokens[key] = grant["token"]
		return grant["token"]
	}
	finish := func(verb, key, more string) { s.settle(verb, key, claim(key, ""), more) }
	const who = `"reason":"the bank says so","actor":"operator"`

	claim("key-uncertain", `,"lease":"1s"`)
	claim("key-resolved", `,"lease":"1s"`)
	s.settle("commit", "key-expired", claim("key-expired", `,"ttl":"1s"`), payOutcome)
	claim("key-pending", "")
	finish("commit", "key-committed", payOutcome)
	finish("commit", "key-no-response", "")
	finish("commit", "key-too-large", `,"response":"`+strings.Repeat("x ", 2000)+`"`)
	finish("fail", "key-failed", `,"errorCode":"declined","response":{"why":"funds"}`)
	finish("release", "key-released", "")
	finish("release", "key-second-attempt", "")
	seen.Tokens["key-second-attempt"] = s.reserve("key-second-attempt", "2", "")["token"]
	s.call("POST", pay+"cancel", `{"key":"key-cancelled","reason":"withdrawn"}`)

	s.awaitStatus("key-expired", "expired")
	s.awaitStatus("key-resolved", "uncertain")
	s.settle("resolve", "key-resolved", seen.Tokens["key-resolved"], `,"verdict":"committed",`+who+payOutcome)
	s.call("POST", "sweep", `{}`)

	s.call("PUT", "namespaces/deleted", `{}`)
	s.call("POST", "namespaces/deleted/reserve", `{"key":"key-deleted","attemptId":"attempt-1-of-the-test"}`)
	s.ask("DELETE", "namespaces/deleted?force=true", "")

	if s.release.migrate {
		return
	}
	finish("doubt", "key-doubted", `,"reason":"timed out"`)
	claim("key-with-probe", `,"holder":"worker 1","probe":"https://shop.example/orders/1"`)
	finish("commit", "key-redacted", payOutcome)
	s.call("POST", pay+"redact", `{"key":"key-redacted",`+who+`}`)
	s.call("PUT", "namespaces/held", `{}`)
	s.call("POST", "namespaces/held/hold", `{`+who+`}`)
	s.call("POST", "namespaces/held/settle", `{`+who+`,"outcomes":[{"key":"key-imported","verdict":"committed","response":1}]}`)
	seen.Secret = s.call("POST", "tokens", `{"name":"reader","role":"read","namespaces":["pay"]}`)["secret"].(string)

	level := s.call("GET", "cluster", "")["upgrade"].(object)["active"].(float64)
	if level < 3 {
		return
	}
	claim("key-redriven", redrive+`,"lease":"1s"`)
	s.awaitStatus("key-redriven", "uncertain")
	seen.EffectID = s.reserve("key-redriven", "2", redrive+`,"lease":"1s"`)["effectId"].(string)
	s.awaitStatus("key-redriven", "uncertain")

	if level < 4 {
		return
	}
	kept := s.reserve("key-kept-effect", "1", redrive)
	seen.KeptID = kept["effectId"].(string)
	s.settle("release", "key-kept-effect", kept["token"], "")
	finish("commit", "key-omitted-secret", `,"response":{"password":"x","text":"`+strings.Repeat("x ", 2000)+`"}`)

	if level < 5 {
		return
	}
	activate := []string{"encryption", "activate", "--wait", "1m", "--endpoints", s.url(s.via), "--token-file", s.path("token")}
	run(s.t, s.release.onced(s.t), activate...)
	finish("commit", "key-first-key", payOutcome)
	s.addKey()
	run(s.t, s.release.onced(s.t), activate...)
	finish("fail", "key-second-key", `,"errorCode":"declined","response":{"why":"funds"}`)

	if level < 6 {
		return
	}
	claim("key-sent", `,"sentKey":"order 7 of café"`)
	if got := s.call("GET", pay+"records/key-sent", ""); got["sentKey"] == nil {
		s.t.Fatalf("the record has no sent key: %v", got)
	}
	claim("key-abandoned", "")
	s.abandon("key-abandoned")
	s.awaitStatus("key-abandoned", "released")

	if level < 7 {
		return
	}
	finish("doubt", "key-unbound", `,"reason":"timed out"`)
	s.settle("resolve", "key-unbound", seen.Tokens["key-unbound"], `,"verdict":"not_applied","sure":true,"unbound":true,`+who)
	s.makeKeptKeys()
}

// makeKeptKeys stores an outcome and a cancellation that a sweep has kept for ever.
func (s *site) makeKeptKeys() {
	s.call("PUT", "namespaces/kept", `{"ttl":"1ms","retention":"0s","keepForever":true}`)
	token := s.call("POST", forEver+"reserve", `{"key":"key-paid",`+payRequest+`}`)["token"]
	s.call("POST", forEver+"commit", fmt.Sprintf(`{"key":"key-paid","token":%q%s}`, token, payOutcome))
	s.call("POST", forEver+"cancel", `{"key":"key-withdrawn","reason":"withdrawn"}`)
	nodetest.Eventually(s.t, "a sweep has kept both keys", func() bool {
		s.call("POST", "sweep", `{}`)
		paid, withdrawn := s.call("GET", forEver+"records/key-paid", ""), s.call("GET", forEver+"records/key-withdrawn", "")
		return paid["retainedUntil"] == nil && withdrawn["retainedUntil"] == nil
	})
}

// useLevel7 checks that kept keys stay refused, and that an unbound key takes another request.
func (s *site) useLevel7() {
	s.call("POST", "sweep", `{}`)
	for key, want := range map[string]idem.Code{"key-paid": idem.CodeKeyExpired, "key-withdrawn": idem.CodeCancelled} {
		if got := s.ask("POST", forEver+"reserve", fmt.Sprintf(`{"key":%q,%s}`, key, payRequest)); got["code"] != string(want) {
			s.t.Errorf("reserve of the kept %s = %v, want %s", key, got, want)
		}
	}
	if got := s.ask("POST", pay+"reserve", `{"key":"key-unbound","operation":"charge","request":"another card"}`); got["outcome"] != "reserved" {
		s.t.Errorf("the unbound key refuses another request: %v", got)
	}
}

// read returns all that the API shows of the stored data, by path.
func (s *site) read() object {
	shown := object{}
	for _, entry := range s.call("GET", "audit", "")["entries"].([]any) {
		shown[fmt.Sprint("audit/", entry.(object)["sequence"])] = entry
	}
	if !s.release.migrate {
		shown["tokens"] = s.call("GET", "tokens", "")
	}
	for _, ns := range s.call("GET", "namespaces?consistency=strong", "")["namespaces"].([]any) {
		path := fmt.Sprint("namespaces/", ns.(object)["name"])
		shown[path] = ns
		for _, record := range s.call("GET", path+"/records?consistency=strong", "")["records"].([]any) {
			key := record.(object)["key"].(string)
			shown[path+"/records/"+key] = s.call("GET", path+"/records/"+url.PathEscape(key), "")
		}
	}
	return shown
}

// compare checks that all that the release showed is still shown, and no other record.
func (s *site) compare(was object) {
	s.t.Helper()
	now := s.read()
	for _, line := range lost("", was, now) {
		s.t.Errorf("n%d differs from what the release showed: %s", s.via, line)
	}
	for path := range was {
		delete(now, path)
		if ns, key, ok := strings.Cut(path, "/records/"); ok && s.release.migrate {
			delete(now, ns+"/records/"+idem.StoredKey(key, ""))
		}
	}
	for path := range now {
		if strings.HasPrefix(path, "namespaces/") {
			s.t.Errorf("n%d shows %s, which the release did not have", s.via, path)
		}
	}
}

// lost lists what a JSON value had and has no more. Objects may gain members.
func lost(path string, was, now any) (lines []string) {
	switch was := was.(type) {
	case object:
		if now, ok := now.(object); ok {
			for _, name := range slices.Sorted(maps.Keys(was)) {
				lines = append(lines, lost(path+"/"+name, was[name], now[name])...)
			}
			return lines
		}
	case []any:
		if now, ok := now.([]any); ok && len(now) == len(was) {
			for i := range was {
				lines = append(lines, lost(fmt.Sprint(path, "/", i), was[i], now[i])...)
			}
			return lines
		}
	default:
		if was == now {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s was %v, and is %v", path, was, now)}
}

// useRecords checks that outcomes replay, claims stand, and their tokens commit.
func (s *site) useRecords(seen *observed) {
	expect := func(key string, want any) object {
		got := s.reserve(key, "3", "")
		if text := fmt.Sprint(want); got["outcome"] != text && got["code"] != text {
			s.t.Errorf("retry of %s = %v, want %s", key, got, want)
		}
		return got
	}

	settled := []string{"key-committed", "key-no-response", "key-too-large", "key-failed", "key-resolved"}
	if s.release.since("0.3.0") {
		settled = append(settled, "key-first-key", "key-second-key")
	}
	for _, key := range settled {
		response := seen.Shown[pay+"records/"+key].(object)["response"]
		for _, line := range lost(key, object{"record": object{"response": response}}, expect(key, "replayed")) {
			s.t.Errorf("the replay differs from what the release stored: %s", line)
		}
	}

	s.settle("commit", "key-committed", seen.Tokens["key-committed"], payOutcome) // a repeat, by the outcome's digest
	if s.release.since("0.3.0") {
		s.settle("commit", "key-first-key", seen.Tokens["key-first-key"], payOutcome) // from 0.4.0 its digest is keyed
	}

	if s.release.since("0.4.0") {
		expect("key-abandoned", "reserved")
		expect("key-sent", idem.CodeInFlight)
		s.abandon("key-sent")
		expect("key-sent", "reserved")
	}
	if s.release.since("0.5.0") {
		s.useLevel7()
	}

	expect("key-cancelled", idem.CodeCancelled)
	expect("key-expired", idem.CodeKeyExpired)
	expect("key-released", "reserved")
	for key, code := range map[string]idem.Code{
		"key-pending":        idem.CodeInFlight,
		"key-second-attempt": idem.CodeInFlight,
		"key-uncertain":      idem.CodeUncertain,
	} {
		expect(key, code)
		s.settle("commit", key, seen.Tokens[key], payOutcome)
		expect(key, "replayed")
	}

	if s.release.since("0.2.0") {
		if got := s.reserve("key-kept-effect", "3", redrive); got["outcome"] != "reserved" || got["effectId"] != seen.KeptID {
			s.t.Errorf("the released key has lost the effect id %s: %v", seen.KeptID, got)
		}
		expect("key-omitted-secret", "replayed")
	}
	if seen.EffectID != "" {
		expect("key-redriven", idem.CodeUncertain)
		if got := s.reserve("key-redriven", "3", redrive); got["outcome"] != "reserved" || got["effectId"] != seen.EffectID {
			s.t.Errorf("redrive = %v, want a grant with the effect id %s", got, seen.EffectID)
		}
	}

	if got := s.ask("PUT", "namespaces/deleted", `{}`); got["code"] != string(idem.CodeNamespaceRetired) {
		s.t.Errorf("creating a deleted namespace again = %v, want %s", got, idem.CodeNamespaceRetired)
	}

	if s.release.migrate {
		return
	}
	if got := s.ask("POST", "namespaces/held/reserve", `{"key":"key-unknown"}`); got["code"] != string(idem.CodeHeld) {
		s.t.Errorf("reserve of an unknown key in the held namespace = %v, want %s", got, idem.CodeHeld)
	}
	for ns, want := range map[string]int{"pay": 200, "web": 403} {
		if got := send("GET", s.url(s.via)+"/v1/namespaces/"+ns, "", "Authorization", "Bearer "+seen.Secret); got.Status != want {
			s.t.Errorf("reading the namespace %s with the reader's API token = %v, want status %d", ns, got, want)
		}
	}
}
