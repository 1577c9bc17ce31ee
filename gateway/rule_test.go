package gateway_test

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/onced/onced/gateway"
)

// Invalid rules are refused with the name of the field, and the old rules stay.
func TestSetRulesRefusesInvalidFieldsAndKeepsTheOldRules(t *testing.T) {
	t.Parallel()
	gw := newTestGateway(t, gateway.Rule{})
	gw.startServerAndClient(gw.guard.Middleware(http.NotFoundHandler()))
	for field, rule := range map[string]gateway.Rule{
		"path":             {Path: "orders"},
		"path ":            {Path: "/a/*/b"},
		"methods":          {Methods: []string{"post"}},
		"keys":             {Keys: []gateway.KeySource{}},
		"keys ":            {Keys: []gateway.KeySource{{Kind: "cookie", Name: "x"}}},
		"key-mode":         {KeyMode: "mode"},
		"operation":        {Operation: strings.Repeat("x", 129)},
		"namespace":        {Namespace: "No"},
		"upstream-timeout": {Timeout: -1},
		"wait":             {Wait: -1},
		"headers":          {Headers: []string{"Set-Cookie"}},
		"upstream":         {Upstream: &url.URL{Scheme: "ftp", Host: "x"}},
	} {
		err := gw.guard.SetRules([]gateway.Rule{{Path: "/first"}, rule})
		var of *gateway.RuleError
		if !errors.As(err, &of) || of.Index != 1 || !strings.Contains(err.Error(), strings.TrimSpace(field)) {
			t.Errorf("SetRules with an invalid %s = %v, want a RuleError with index 1 that names the field", field, err)
		}
	}
	if err := gw.guard.SetRules([]gateway.Rule{{}, {}}); err == nil {
		t.Error("SetRules accepted two rules for one path")
	}
	gw.assertStatusAndCode(gw.post("/x", "", ""), 400, "idempotency_key_missing")
}

func TestUnmarshalTextRefusesMalformedRuleSettings(t *testing.T) {
	t.Parallel()
	for _, bad := range []string{"", "cookie:x", "header:", "header:a b", "body:x", "body:/~2", "fingerprint:order"} {
		if err := new(gateway.KeySource).UnmarshalText([]byte(bad)); err == nil {
			t.Errorf("the invalid key source %q is accepted", bad)
		}
	}
	for _, bad := range []string{"", "409", "409=", "409=maybe", "1xx=commit", "600=fail", "=fail", "abc=fail"} {
		if err := new(gateway.StatusRule).UnmarshalText([]byte(bad)); err == nil {
			t.Errorf("the invalid status rule %q is accepted", bad)
		}
	}
	for _, bad := range []string{"", "success=false", "/success"} {
		if err := new(gateway.Match).UnmarshalText([]byte(bad)); err == nil {
			t.Errorf("the invalid match %q is accepted", bad)
		}
	}
}
