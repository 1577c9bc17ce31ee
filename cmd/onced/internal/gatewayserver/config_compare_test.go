package gatewayserver

import (
	"strings"
	"testing"
)

func TestCompareWithFile_WarnsIfAFlagOverridesADifference(t *testing.T) {
	const base = "upstream = 'http://127.0.0.1:1'\n"
	for _, c := range []struct {
		old, next string
		flag      []string
		want      string
	}{
		{base + "namespace = 'a'", base + "namespace = 'b'", []string{"namespace", "ci"}, "--namespace or ONCED_NAMESPACE overrides both"},
		{base + "namespace = 'a'", base, []string{"namespace", "ci"}, "ONCED_NAMESPACE"},
		{base + "key = ['body:/a']", base + "key = ['body:/b']", []string{"key", "header:K"}, "ONCED_KEY"},
		{base + "endpoints = ['http://127.0.0.1:2']", base + "endpoints = ['http://127.0.0.1:3']", []string{"endpoints", "http://127.0.0.1:4"}, "ONCED_ENDPOINTS"},
		{base + "action-header = true", base, []string{"action-header", "false"}, "ONCED_ACTION_HEADER"},
		{"upstreams = ['http://127.0.0.1:2']", "upstreams = ['http://127.0.0.1:3']", []string{"upstream", "http://127.0.0.1:4"}, "ONCED_UPSTREAM "},
		{base + "namespace = 'a'\nttl = '1h'", base + "namespace = 'a'\nttl = '2h'", []string{"namespace", "ci"}, ""},
		{base + "key = ['body:/a']", base + "key = ['body:/a']", []string{"key", "header:K"}, ""},
		{base + "ttl = '1h'", base + "ttl = '2h'", []string{"ttl", ""}, ""},
		{base + "action-header = true", base, nil, "action-header is no longer set"},
	} {
		old, err := loadConfigText(t, c.old)
		if err != nil {
			t.Fatal("the old file is refused:", err)
		}
		next, err := loadConfigText(t, c.next, c.flag...)
		if err != nil {
			t.Fatal("the new file is refused:", err)
		}

		warnings, err := next.CompareWithFile(old.source.File)
		if got := strings.Join(warnings, "\n"); err != nil || len(warnings) != min(1, len(c.want)) || !strings.Contains(got, c.want) {
			t.Errorf("from %q to %q with %q: warnings = %q (error %v), want %q", c.old, c.next, c.flag, got, err, c.want)
		}
	}
}
