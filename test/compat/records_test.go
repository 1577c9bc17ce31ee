package compat

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
	"github.com/onced/onced/internal/lab/nodetest"
)

const (
	payPath      = "namespaces/pay/"
	keptPath     = "namespaces/kept/"
	payRequest   = `"operation":"charge","request":{"b":[1.50,"é"],"a":1e2}`
	payOutcome   = `,"response":{"charge":"ch_1","amount":10.50,"password":"x"}`
	redriveField = `,"redriveFor":"24h"`
)

func (d *deployment) reserve(key, attempt, more string) jsonObject {
	return d.callUntilDecided("POST", payPath+"reserve",
		fmt.Sprintf(`{"key":%q,"attemptId":"attempt-%s-of-the-test",%s%s}`, key, attempt, payRequest, more))
}

func (d *deployment) settle(verb, key string, token any, more string) {
	d.t.Helper()
	d.mustCall("POST", payPath+verb, fmt.Sprintf(`{"key":%q,"token":%q%s}`, key, token, more))
}

// abandon abandons the claim of a key's first attempt.
func (d *deployment) abandon(key string) {
	d.t.Helper()
	d.mustCall("POST", payPath+"abandon", fmt.Sprintf(`{"key":%q,"attemptId":"attempt-1-of-the-test"}`, key))
}

func (d *deployment) awaitKeyStatus(key, status string) {
	nodetest.Eventually(d.t, key+" is "+status, func() bool { return d.mustCall("GET", payPath+"records/"+key, "")["status"] == status })
}

func (d *deployment) makeNamespaces() {
	d.mustCall("PUT", "namespaces/pay", `{"ttl":"48h","lease":"1h","maxLease":"1h","redact":true,"maxResponseBytes":2048,"maxRecords":1000}`)
	d.mustCall("PUT", "namespaces/web", `{"fingerprintWindow":"1h"}`)
	d.mustCall("PUT", "namespaces/callers", `{}`)
}

// storeDataOfEveryKind stores a record in every status, and whatever else the release can store.
func (d *deployment) storeDataOfEveryKind(seen *dataShownByRelease) {
	claim := func(key, more string) any {
		grant := d.reserve(key, "1", `,"correlationId":"trace-7"`+more)
		if grant["token"] == nil {
			d.t.Fatalf("first reserve of %s = %v, want a grant with a fencing token", key, grant)
		}
		seen.Tokens[key] = grant["token"]
		return grant["token"]
	}
	finish := func(verb, key, more string) { d.settle(verb, key, claim(key, ""), more) }
	const who = `"reason":"the bank says so","actor":"operator"`

	claim("key-uncertain", `,"lease":"1s"`)
	claim("key-resolved", `,"lease":"1s"`)
	d.settle("commit", "key-expired", claim("key-expired", `,"ttl":"1s"`), payOutcome)
	claim("key-pending", "")
	finish("commit", "key-committed", payOutcome)
	finish("commit", "key-no-response", "")
	finish("commit", "key-too-large", `,"response":"`+strings.Repeat("x ", 2000)+`"`)
	finish("fail", "key-failed", `,"errorCode":"declined","response":{"why":"funds"}`)
	finish("release", "key-released", "")
	finish("release", "key-second-attempt", "")
	seen.Tokens["key-second-attempt"] = d.reserve("key-second-attempt", "2", "")["token"]
	d.mustCall("POST", payPath+"cancel", `{"key":"key-cancelled","reason":"withdrawn"}`)

	d.awaitKeyStatus("key-expired", "expired")
	d.awaitKeyStatus("key-resolved", "uncertain")
	d.settle("resolve", "key-resolved", seen.Tokens["key-resolved"], `,"verdict":"committed",`+who+payOutcome)
	d.mustCall("POST", "sweep", `{}`)

	d.mustCall("PUT", "namespaces/deleted", `{}`)
	d.mustCall("POST", "namespaces/deleted/reserve", `{"key":"key-deleted","attemptId":"attempt-1-of-the-test"}`)
	d.callUntilDecided("DELETE", "namespaces/deleted?force=true", "")

	finish("doubt", "key-doubted", `,"reason":"timed out"`)
	claim("key-with-probe", `,"holder":"worker 1","probe":"https://shop.example/orders/1"`)
	finish("commit", "key-redacted", payOutcome)
	d.mustCall("POST", payPath+"redact", `{"key":"key-redacted",`+who+`}`)
	d.mustCall("PUT", "namespaces/held", `{}`)
	d.mustCall("POST", "namespaces/held/hold", `{`+who+`}`)
	d.mustCall("POST", "namespaces/held/settle", `{`+who+`,"outcomes":[{"key":"key-imported","verdict":"committed","response":1}]}`)
	seen.Secret = d.mustCall("POST", "tokens", `{"name":"reader","role":"read","namespaces":["pay"]}`)["secret"].(string)

	claim("key-redriven", redriveField+`,"lease":"1s"`)
	d.awaitKeyStatus("key-redriven", "uncertain")
	seen.EffectID = d.reserve("key-redriven", "2", redriveField+`,"lease":"1s"`)["effectId"].(string)
	d.awaitKeyStatus("key-redriven", "uncertain")

	kept := d.reserve("key-kept-effect", "1", redriveField)
	seen.KeptID = kept["effectId"].(string)
	d.settle("release", "key-kept-effect", kept["token"], "")
	finish("commit", "key-omitted-secret", `,"response":{"password":"x","text":"`+strings.Repeat("x ", 2000)+`"}`)

	activate := []string{"encryption", "activate", "--wait", "1m", "--endpoints", d.url(d.calledNode), "--token-file", d.path("token")}
	first := must(encryption.Open(d.path("keys")))(d.t).InFile()[0] // by its id, because it may be current since the founding
	mustRun(d.t, d.release.buildOnced(d.t), append(activate, first.String())...)
	finish("commit", "key-first-key", payOutcome)
	d.addEncryptionKey()
	mustRun(d.t, d.release.buildOnced(d.t), activate...)
	finish("fail", "key-second-key", `,"errorCode":"declined","response":{"why":"funds"}`)

	claim("key-sent", `,"sentKey":"order 7 of café"`)
	if got := d.mustCall("GET", payPath+"records/key-sent", ""); got["sentKey"] == nil {
		d.t.Fatalf("the record has no sent key: %v", got)
	}
	claim("key-abandoned", "")
	d.abandon("key-abandoned")
	d.awaitKeyStatus("key-abandoned", "released")

	finish("doubt", "key-unbound", `,"reason":"timed out"`)
	d.settle("resolve", "key-unbound", seen.Tokens["key-unbound"], `,"verdict":"not_applied","sure":true,"unbound":true,`+who)
	d.makeKeysKeptForever()

	if d.release.isAtLeast("0.10.0") {
		finish("doubt", "key-unbound-doubt", `,"reason":"refused","unbound":true`)
		d.mustCall("POST", keptPath+"redact", `{"key":"key-erased",`+who+`}`)
		d.mustCall("POST", keptPath+"forget", `{"key":"key-forgotten",`+who+`}`)
		d.mustCall("PUT", "namespaces/large", `{"maxResponseBytes":1048576}`)
		token := d.mustCall("POST", "namespaces/large/reserve", `{"key":"key-large"}`)["token"]
		d.mustCall("POST", "namespaces/large/commit", fmt.Sprintf(`{"key":"key-large","token":%q,"response":%q}`, token, strings.Repeat("x ", 150_000)))
	}
}

// makeKeysKeptForever stores outcomes and a cancellation that a sweep has kept for ever.
func (d *deployment) makeKeysKeptForever() {
	d.mustCall("PUT", "namespaces/kept", `{"ttl":"1ms","retention":"0s","keepForever":true}`)
	for _, key := range []string{"key-erased", "key-forgotten", "key-paid"} {
		token := d.mustCall("POST", keptPath+"reserve", fmt.Sprintf(`{"key":%q,%s}`, key, payRequest))["token"]
		d.mustCall("POST", keptPath+"commit", fmt.Sprintf(`{"key":%q,"token":%q%s}`, key, token, payOutcome))
	}
	d.mustCall("POST", keptPath+"cancel", `{"key":"key-withdrawn","reason":"withdrawn"}`)
	nodetest.Eventually(d.t, "a sweep has kept the latest keys", func() bool {
		d.mustCall("POST", "sweep", `{}`)
		paid, withdrawn := d.mustCall("GET", keptPath+"records/key-paid", ""), d.mustCall("GET", keptPath+"records/key-withdrawn", "")
		return paid["retainedUntil"] == nil && withdrawn["retainedUntil"] == nil
	})
}

// assertKeptAndUnboundKeys checks that kept keys stay refused, and that an unbound key takes another request.
func (d *deployment) assertKeptAndUnboundKeys() {
	d.mustCall("POST", "sweep", `{}`)
	for key, want := range map[string]idem.Code{"key-paid": idem.CodeKeyExpired, "key-withdrawn": idem.CodeCancelled} {
		if got := d.callUntilDecided("POST", keptPath+"reserve", fmt.Sprintf(`{"key":%q,%s}`, key, payRequest)); got["code"] != string(want) {
			d.t.Errorf("reserve of the kept %s = %v, want %s", key, got, want)
		}
	}
	if got := d.callUntilDecided("POST", payPath+"reserve",
		`{"key":"key-unbound","operation":"charge","request":"another card"}`); got["outcome"] != "reserved" {
		d.t.Errorf("the unbound key refuses another request: %v", got)
	}
}

// readAllDataThroughAPI returns all that the API shows of the stored data, by path.
func (d *deployment) readAllDataThroughAPI() jsonObject {
	shown := jsonObject{}
	for _, entry := range d.mustCall("GET", "audit", "")["entries"].([]any) {
		shown[fmt.Sprint("audit/", entry.(jsonObject)["sequence"])] = entry
	}
	if !d.release.migrate {
		shown["tokens"] = d.mustCall("GET", "tokens", "")
	}
	for _, ns := range d.mustCall("GET", "namespaces?consistency=strong", "")["namespaces"].([]any) {
		path := fmt.Sprint("namespaces/", ns.(jsonObject)["name"])
		shown[path] = ns
		for _, record := range d.mustCall("GET", path+"/records?consistency=strong", "")["records"].([]any) {
			key := record.(jsonObject)["key"].(string)
			shown[path+"/records/"+key] = d.mustCall("GET", path+"/records/"+url.PathEscape(key), "")
		}
	}
	return shown
}

// assertDataUnchanged checks that all that the release showed is still shown, and no other record.
func (d *deployment) assertDataUnchanged(was jsonObject) {
	d.t.Helper()
	now := d.readAllDataThroughAPI()
	for _, line := range findLostOrChangedValues("", was, now) {
		d.t.Errorf("n%d differs from what the release showed: %s", d.calledNode, line)
	}
	for path := range was {
		delete(now, path)
		if ns, key, ok := strings.Cut(path, "/records/"); ok && d.release.migrate {
			delete(now, ns+"/records/"+idem.StoredKey(key, ""))
		}
	}
	for path := range now {
		if strings.HasPrefix(path, "namespaces/") {
			d.t.Errorf("n%d shows %s, which the release did not have", d.calledNode, path)
		}
	}
}

// findLostOrChangedValues lists what a JSON value had and has no more. Objects may gain members.
func findLostOrChangedValues(path string, was, now any) (lines []string) {
	switch was := was.(type) {
	case jsonObject:
		if now, ok := now.(jsonObject); ok {
			for _, name := range slices.Sorted(maps.Keys(was)) {
				lines = append(lines, findLostOrChangedValues(path+"/"+name, was[name], now[name])...)
			}
			return lines
		}
	case []any:
		if now, ok := now.([]any); ok && len(now) == len(was) {
			for i := range was {
				lines = append(lines, findLostOrChangedValues(fmt.Sprint(path, "/", i), was[i], now[i])...)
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

// assertRecordsUsable checks that outcomes replay, claims stand, and their tokens commit.
func (d *deployment) assertRecordsUsable(seen *dataShownByRelease) {
	expect := func(key string, want any) jsonObject {
		got := d.reserve(key, "3", "")
		if text := fmt.Sprint(want); got["outcome"] != text && got["code"] != text {
			d.t.Errorf("retry of %s = %v, want %s", key, got, want)
		}
		return got
	}

	settled := []string{"key-committed", "key-no-response", "key-too-large", "key-failed", "key-resolved"}
	if d.release.isAtLeast("0.3.0") {
		settled = append(settled, "key-first-key", "key-second-key")
	}
	for _, key := range settled {
		response := seen.Shown[payPath+"records/"+key].(jsonObject)["response"]
		for _, line := range findLostOrChangedValues(key, jsonObject{"record": jsonObject{"response": response}}, expect(key, "replayed")) {
			d.t.Errorf("the replay differs from what the release stored: %s", line)
		}
	}

	d.settle("commit", "key-committed", seen.Tokens["key-committed"], payOutcome) // a repeat, by the outcome's digest
	if d.release.isAtLeast("0.3.0") {
		d.settle("commit", "key-first-key", seen.Tokens["key-first-key"], payOutcome) // from 0.4.0 its digest is keyed
	}

	if d.release.isAtLeast("0.4.0") {
		expect("key-abandoned", "reserved")
		expect("key-sent", idem.CodeInFlight)
		d.abandon("key-sent")
		expect("key-sent", "reserved")
	}
	if d.release.isAtLeast("0.5.0") {
		d.assertKeptAndUnboundKeys()
	}
	if d.release.isAtLeast("0.10.0") {
		d.settle("resolve", "key-unbound-doubt", seen.Tokens["key-unbound-doubt"], `,"verdict":"not_applied","sure":true,"reason":"declined","actor":"operator"`)
		d.mustCall("POST", payPath+"reserve", `{"key":"key-unbound-doubt","operation":"charge","request":"another card"}`)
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
		d.settle("commit", key, seen.Tokens[key], payOutcome)
		expect(key, "replayed")
	}

	if d.release.isAtLeast("0.2.0") {
		if got := d.reserve("key-kept-effect", "3", redriveField); got["outcome"] != "reserved" || got["effectId"] != seen.KeptID {
			d.t.Errorf("the released key has lost the effect id %s: %v", seen.KeptID, got)
		}
		expect("key-omitted-secret", "replayed")
	}
	if seen.EffectID != "" {
		expect("key-redriven", idem.CodeUncertain)
		if got := d.reserve("key-redriven", "3", redriveField); got["outcome"] != "reserved" || got["effectId"] != seen.EffectID {
			d.t.Errorf("redrive = %v, want a grant with the effect id %s", got, seen.EffectID)
		}
	}

	if got := d.callUntilDecided("PUT", "namespaces/deleted", `{}`); got["code"] != string(idem.CodeNamespaceRetired) {
		d.t.Errorf("creating a deleted namespace again = %v, want %s", got, idem.CodeNamespaceRetired)
	}

	if d.release.migrate {
		return
	}
	if got := d.callUntilDecided("POST", "namespaces/held/reserve", `{"key":"key-unknown"}`); got["code"] != string(idem.CodeHeld) {
		d.t.Errorf("reserve of an unknown key in the held namespace = %v, want %s", got, idem.CodeHeld)
	}
	for ns, want := range map[string]int{"pay": 200, "web": 403} {
		if got := sendRequest("GET", d.url(d.calledNode)+"/v1/namespaces/"+ns, "", "Authorization", "Bearer "+seen.Secret); got.Status != want {
			d.t.Errorf("reading the namespace %s with the reader's API token = %v, want status %d", ns, got, want)
		}
	}
}
