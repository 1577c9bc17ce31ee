package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startGateway guards a service that responds with the status in the request's path. send
// returns the status of a request through the gateway, and its error code if it has one.
func (c *testCluster) startGateway(namespace string) (send func(key, path string) (int, idem.Code)) {
	c.t.Helper()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:4])
		w.WriteHeader(status)
		if strings.HasSuffix(r.URL.Path, "/large") {
			_, _ = io.WriteString(w, strings.Repeat("x", 300_000))
		}
		_, _ = io.WriteString(w, "{}")
	}))
	c.t.Cleanup(service.Close)

	token := filepath.Join(c.t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(c.Token), 0o600); err != nil {
		c.t.Fatal(err)
	}
	port := nodetest.FreePortBlock(c.t)
	nodetest.Start(c.t, "gateway", "--listen", nodetest.Address(port), "--admin-listen", nodetest.Address(port+1),
		"--upstream", service.URL, "--namespace", namespace, "--endpoints", c.url(0), "--ca-file", c.CAFile,
		"--token-file", token).WaitForLine("gateway on")

	return func(key, path string) (int, idem.Code) {
		c.t.Helper()
		r, _ := http.NewRequest(http.MethodPost, "http://"+nodetest.Address(port)+path, strings.NewReader("{}"))
		r.Header.Set("Idempotency-Key", key)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			c.t.Fatal(err)
		}
		defer response.Body.Close()
		var problem struct{ Code idem.Code }
		body, _ := io.ReadAll(response.Body)
		_ = json.Unmarshal(body, &problem) // a replay need not be JSON
		return response.StatusCode, problem.Code
	}
}

// assertRetryGets checks what the element css promises to one kind of caller.
func (b *browserTab) assertRetryGets(css, caller string, status int, code idem.Code) {
	b.t.Helper()
	got := evalJS[string](b, fmt.Sprintf(
		`[...document.querySelectorAll(%q)].find((e) => e.innerText === %q)?.nextElementSibling.innerText ?? ''`, css+" dt", caller))
	promised, _, _ := strings.Cut(got, ",")
	if want := strings.TrimSpace(fmt.Sprintf("HTTP %d %s", status, code)); promised != want {
		b.t.Errorf("%s promises %q to a retry through %q, which gets %s", css, got, caller, want)
	}
}

// testRetriesGetWhatThePageSays compares the form and the key's page with real retries. Each
// case has a key from a gateway and a key from the API, because their requests differ.
func (c *testCluster) testRetriesGetWhatThePageSays(t *testing.T) {
	c.t = t
	c.createNamespace("retries")
	send := c.startGateway("retries")
	const space, guard, api = "/v1/namespaces/retries/", "Gateway or middleware", "HTTP API"

	b := openTab(t, c.url(0), "#/")
	b.signIn(c.Token)
	b.waitForPage("#/")
	open := func(key string) {
		t.Helper()
		for _, page := range []string{"#/nodes", "#/key/retries/" + key} { // so that the same key is read again
			evalJS[string](b, fmt.Sprintf("location.hash = %q", page))
			b.waitForPage(page)
		}
	}
	reserve := func(key string) (int, idem.Code) {
		var problem struct{ Code idem.Code }
		return c.callAsAdmin(0, space+"reserve", map[string]string{"key": key}, &problem), problem.Code
	}
	assertPage := func(gatewayKey, path, apiKey string) {
		t.Helper()
		open(gatewayKey)
		status, code := send(gatewayKey, path)
		b.assertRetryGets("main", guard, status, code)
		if apiKey != "" {
			open(apiKey)
			status, code = reserve(apiKey)
			b.assertRetryGets("main", api, status, code)
		}
	}

	for i, v := range []struct {
		choice   int // in the form
		response string
		redact   bool
	}{
		{1, "", false},
		{1, `{"chargeId":"ch_81"}`, true},
		{1, `{"status":201,"body":{"chargeId":"ch_81"}}`, false},
		{1, `{"status":201,"chargeId":"ch_81"}`, false},
		{1, `{"status":201,"bodyBase64":"?"}`, false},
		{1, `{"status":201}`, false},
		{1, `{"status":204}`, false},
		{1, `{"status":201,"headers":{"Location":"/orders/7"}}`, false},
		{1, `{"status":402,"headers":{"Link":"</orders/7>"}}`, false},
		{2, "", false},
	} {
		gatewayKey, apiKey := fmt.Sprint("gateway-key-", i), fmt.Sprint("api-key-", i)
		send(gatewayKey, "/500")
		var grant idem.Answer
		c.callAsAdmin(0, space+"reserve", map[string]string{"key": apiKey}, &grant)
		c.callAsAdmin(0, space+"doubt", map[string]string{"key": apiKey, "token": grant.Token, "reason": "timeout"}, nil)
		if i == 0 {
			assertPage(gatewayKey, "/500", apiKey)
		}

		for _, key := range []string{gatewayKey, apiKey} {
			open(key)
			b.do(click(fmt.Sprintf("form .choice:nth-of-type(%d)", v.choice)))
			if v.response != "" {
				b.do(typeInto("#response", v.response))
			}
			inForm := evalJS[string](b, `document.querySelector('form dl')?.textContent ?? ''`)
			b.do(typeInto("#reason", "seen"), typeInto("#actor", "a"), click("form [type=submit]"))
			b.waitUntil(`!document.querySelector('main form')`)
			if onPage := evalJS[string](b, `document.querySelector('.retry dl')?.textContent ?? ''`); onPage != inForm {
				t.Errorf("%s: the form promised %q, and the page says %q", key, inForm, onPage)
			}
		}
		assertPage(gatewayKey, "/500", apiKey)

		if v.redact {
			for _, key := range []string{gatewayKey, apiKey} {
				if status := c.callAsAdmin(0, space+"redact", map[string]string{"key": key, "reason": "erased", "actor": "a"}, nil); status != http.StatusOK {
					t.Fatalf("redacting %s: status = %d, want 200", key, status)
				}
			}
			assertPage(gatewayKey, "/500", apiKey)
		}
	}

	for i, path := range []string{"/201", "/402", "/201/large"} {
		key := fmt.Sprint("recorded-", i)
		send(key, path)
		assertPage(key, path, "")
	}
	b.waitForText("main", "because no body is stored")

	// The form has no response for a failure, but the API has.
	for _, errorCode := range []string{"declined", "http_402"} {
		key := "failed-" + errorCode
		send(key, "/500")
		var record idem.Record
		c.callAsAdmin(0, space+"records/"+key, nil, &record)
		c.callAsAdmin(0, space+"resolve", map[string]string{
			"key": key, "token": record.Token, "verdict": "failed", "errorCode": errorCode, "response": "no", "reason": "seen", "actor": "a",
		}, nil)
		assertPage(key, "/500", "")
	}

	send("with-a-secret", "/500")
	var doubted idem.Record
	c.callAsAdmin(0, space+"records/with-a-secret", nil, &doubted)
	c.callAsAdmin(0, space+"resolve", map[string]any{
		"key": "with-a-secret", "token": doubted.Token, "verdict": "committed", "reason": "seen", "actor": "a",
		"response": map[string]string{"client_secret": "pi_1_secret_2"},
	}, nil)
	assertPage("with-a-secret", "/500", "")
	b.waitForText("main", "NotReplayable")

	var grant idem.Answer
	c.callAsAdmin(0, space+"reserve", map[string]string{"key": "expired-1", "ttl": "1ms"}, &grant)
	c.callAsAdmin(0, space+"commit", map[string]string{"key": "expired-1", "token": grant.Token}, nil)
	nodetest.Eventually(t, "the ttl has ended", func() bool {
		var record idem.Record
		c.callAsAdmin(0, space+"records/expired-1", nil, &record)
		return record.Status == "expired"
	})
	assertPage("expired-1", "/201", "expired-1")
}
