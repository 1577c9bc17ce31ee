package gatewayserver

import (
	"strings"
	"testing"
)

func TestCompareWithFile_RefusesAllButARouteThatOptsOutItself(t *testing.T) {
	t.Parallel()
	const pay, rest, none, observe = "[[routes]]\npath = '/pay'\n", "[[routes]]\npath = '/*'\n", "methods = []\n", "mode = 'observe'\n"
	const here, there = "endpoints = ['http://127.0.0.1:2']\n", "endpoints = ['http://127.0.0.1:3']\n"
	for _, c := range []struct {
		old, next, refusal string
		flag               []string
	}{
		{old: pay + rest + none, next: pay + none + rest + none},
		{old: pay, next: pay + observe},
		{old: rest, next: pay + none + rest},
		{old: "ttl = '1h'", next: observe},
		{old: here + "lineage = 'a'", next: there + "lineage = 'a'"},
		{old: here, next: here + "lineage = 'a'"},
		{old: here + "lineage = 'any'", next: "endpoints = ['http://127.0.0.1:3', 'http://127.0.0.1:2']"},
		{old: "ttl = '1h'", next: "ttl = '2h'"},
		{old: "[[routes]]\npath = '/pay '\n" + rest + none, next: pay + rest + none},
		{old: "[[routes]]\npath = '/${id}'", next: "[[routes]]\npath = '/{id}'"},
		{old: "methods = ['PSOT']", next: "methods = ['POST']"},
		{old: "methods = ['literal:SELL']", next: "methods = ['POST']", refusal: "pass unguarded"},
		{old: "methods = ['SELL']", next: "methods = ['literal:SELL']\nnamespace = 'b'", refusal: "namespace changes"},
		{old: "methods = ['PSOT', 'PUT']", next: "methods = ['POST']", refusal: "pass unguarded"},
		{old: "path = 'literal:/pay '", next: "path = '/pay'", refusal: "match no route"},
		{old: "path = '/pay '", next: "path = 'literal:/pay '\nnamespace = 'b'", refusal: "namespace changes"},
		{old: "[[routes]]\npath = '/pay '\n" + rest, next: pay + "namespace = 'b'\n" + rest, refusal: "namespace changes"},
		{old: here + "lineage = 'a'\n" + pay + observe + rest + none, next: there + pay + rest + none},

		{old: pay + rest + none, next: rest + none, refusal: "pass unguarded"},
		{old: pay + rest + observe, next: rest + observe, refusal: "mode changes to observe"},
		{old: pay, next: observe + pay, refusal: "mode changes to observe"},
		{old: pay + "mode = 'enforce'\n" + rest, next: pay + rest, flag: []string{"mode", "observe"}, refusal: "mode changes to observe"},
		{old: none + rest + none + pay + "methods = ['POST']", next: none + rest + none + pay, refusal: "pass unguarded"},
		{old: pay, next: pay + "methods = ['POST']", refusal: "pass unguarded"},
		{old: pay + rest, next: pay, refusal: "match no route"},
		{old: "action-header = true", next: "ttl = '1h'", refusal: "action-header is no longer set"},
		{old: "lineage = 'a'", next: "lineage = 'b'", refusal: "lineage changes from a to b"},
		{old: "lineage = 'a'", next: "ttl = '1h'", refusal: "lineage changes from a to none"},
		{old: here, next: there + "lineage = 'a'", refusal: "all endpoints change"},
		{old: here + "lineage = 'any'", next: there + "lineage = 'any'", refusal: "all endpoints change"},
		{old: "ttl = '1h'", next: "# generated", refusal: "no settings any more"},
		{old: pay + pay, next: pay, refusal: "cannot be compared"},
	} {
		flags := append([]string{"upstream", "http://127.0.0.1:1"}, c.flag...)
		next, err := loadConfigText(t, c.next, flags...)
		if err != nil {
			t.Fatal(err)
		}
		_, err = next.CompareWithFile(writeConfigSource(t, c.old).File)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("from %q to %q with %q: error = %v, want %q", c.old, c.next, c.flag, err, c.refusal)
		}
	}
}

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
