package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

func (c *cluster) keep(t *testing.T) {
	c.t = t
	c.namespaceWith("forever", `{"keepForever":true,"ttl":"1ms","retention":"0s"}`)
	var grant idem.Answer
	c.call(0, "/v1/namespaces/forever/reserve", map[string]string{"key": "paid-7001", "operation": "POST /orders/7001/pay"}, &grant)
	c.call(0, "/v1/namespaces/forever/commit", map[string]string{"key": "paid-7001", "token": grant.Token}, nil)
	nodetest.Eventually(t, "a sweep has kept the key", func() bool {
		var record idem.Record
		c.call(0, "/v1/namespaces/forever/records/paid-7001", nil, &record)
		return record.KeptForever && record.RetainedUntil == ""
	})
	b := open(t, c.url(0), "#/keys/forever")
	b.tokenIs(c.Token)
	b.shows("main", "After that the key is refused for ever.")
	b.do(click(`a[href$="paid-7001"]`))
	b.shows("main", "The key is kept for ever")
	b.shows("main", "HTTP 410")
	b.shows("main", "It ran, and its outcome was committed")
	if strings.Contains(b.text(), "is removed") || strings.Contains(b.text(), "no longer kept") {
		t.Errorf("the page says that a key that is kept for ever is removed:\n%s", b.text())
	}
}

// unbind: an operator allows another request, together with the verdict and after it.
func (c *cluster) unbind(t *testing.T) {
	c.t = t
	c.leave("mail", "first card", "gw-1", "declined-0001", "declined-0002")
	token := c.mailToken("mail-on-call", "operator")
	anotherCard := func(key string) int {
		return c.call(0, "/v1/namespaces/mail/reserve", map[string]string{"key": key, "operation": "second card", "lease": "1h"}, nil)
	}
	nodetest.Eventually(t, "their leases have ended", func() bool {
		var record idem.Record
		c.call(0, "/v1/namespaces/mail/records/declined-0002", nil, &record)
		return record.Status == "uncertain"
	})
	b := open(t, c.url(0), "#/key/mail/declined-0001")
	b.tokenIs(token)
	b.do(click(".risk"), write("#sure", "declined-0001"), write("#reason", "declined"), write("#actor", "alice"), click("form .danger"))
	b.shows("main", "Allow another request")
	if code := anotherCard("declined-0001"); code != http.StatusUnprocessableEntity {
		t.Errorf("reserve with another request before the key is unbound: status = %d, want 422", code)
	}
	b.do(write("#reason", "another card"), click("form .main"))
	b.shows("main", "with any request")

	get[string](b, `location.hash = '#/key/mail/declined-0002'`)
	b.shows("main h1", "declined-0002")
	b.do(click(".risk"), write("#sure", "declined-0002"), click("#unbound"), write("#reason", "declined"))
	b.until(`document.querySelector('form code').textContent.includes('--unbound')`)
	b.do(click("form .danger"))
	b.shows("main", "with any request")
	for _, key := range []string{"declined-0001", "declined-0002"} {
		if code := anotherCard(key); code != http.StatusCreated {
			t.Errorf("reserve of the unbound key %s with another request: status = %d, want 201", key, code)
		}
	}
}
