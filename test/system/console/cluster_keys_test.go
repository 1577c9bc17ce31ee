package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func (c *testCluster) testKeptForeverIsShown(t *testing.T) {
	c.t = t
	c.createNamespaceWithPolicy("forever", `{"keepForever":true,"ttl":"1ms","retention":"0s"}`)
	var grant idem.Answer
	c.callAsAdmin(0, "/v1/namespaces/forever/reserve", map[string]string{"key": "paid-7001", "operation": "POST /orders/7001/pay"}, &grant)
	c.callAsAdmin(0, "/v1/namespaces/forever/commit", map[string]string{"key": "paid-7001", "token": grant.Token}, nil)
	nodetest.Eventually(t, "a sweep has kept the key", func() bool {
		var record idem.Record
		c.callAsAdmin(0, "/v1/namespaces/forever/records/paid-7001", nil, &record)
		return record.KeptForever && record.RetainedUntil == ""
	})
	b := openTab(t, c.url(0), "#/keys/forever")
	b.signIn(c.Token)
	b.waitForText("main", "After that the key is refused for ever.")
	b.do(click(`a[href$="paid-7001"]`))
	b.waitForText("main", "The key is kept for ever")
	b.waitForText("main", "HTTP 410")
	b.waitForText("main", "Committed: the work ran")
	if strings.Contains(b.pageText(), "is removed") || strings.Contains(b.pageText(), "no longer kept") {
		t.Errorf("the page says that a key that is kept for ever is removed:\n%s", b.pageText())
	}
}

// testUnbindKey: an operator allows another request, together with the verdict and after it.
func (c *testCluster) testUnbindKey(t *testing.T) {
	c.t = t
	c.makeUncertainKeys("mail", "first card", "gw-1", "declined-0001", "declined-0002")
	token := c.createTokenForMailNamespace("mail-on-call", "operator")
	anotherCard := func(key string) int {
		return c.callAsAdmin(0, "/v1/namespaces/mail/reserve", map[string]string{"key": key, "operation": "second card", "lease": "1h"}, nil)
	}
	nodetest.Eventually(t, "their leases have ended", func() bool {
		var record idem.Record
		c.callAsAdmin(0, "/v1/namespaces/mail/records/declined-0002", nil, &record)
		return record.Status == "uncertain"
	})
	b := openTab(t, c.url(0), "#/key/mail/declined-0001")
	b.signIn(token)
	b.do(click(".risk"), typeInto("#sure", "declined-0001"), typeInto("#reason", "declined"), typeInto("#actor", "alice"), click("form .danger"))
	b.waitForText("main", "Allow another request")
	if code := anotherCard("declined-0001"); code != http.StatusUnprocessableEntity {
		t.Errorf("reserve with another request before the key is unbound: status = %d, want 422", code)
	}
	b.do(typeInto("#reason", "another card"), click("form .main"))
	b.waitForText("main", "with any request")

	evalJS[string](b, `location.hash = '#/key/mail/declined-0002'`)
	b.waitForText("main h1", "declined-0002")
	b.do(click(".risk"), typeInto("#sure", "declined-0002"), click("#unbound"), typeInto("#reason", "declined"))
	b.waitUntil(`document.querySelector('form code').textContent.includes('--unbound')`)
	b.do(click("form .danger"))
	b.waitForText("main", "with any request")
	for _, key := range []string{"declined-0001", "declined-0002"} {
		if code := anotherCard(key); code != http.StatusCreated {
			t.Errorf("reserve of the unbound key %s with another request: status = %d, want 201", key, code)
		}
	}
}
