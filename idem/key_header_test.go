package idem

import (
	"strings"
	"testing"
)

func TestHeaderKeyAcceptsOneBareOrQuotedKey(t *testing.T) {
	t.Parallel()
	const key = "order-2026:0001"
	tests := []struct {
		name   string
		values []string
		key    string
		code   Code
		part   string
	}{
		{"bare", []string{key}, key, "", ""},
		{"quoted", []string{`"` + key + `"`}, key, "", ""},
		{"bare, spaces around", []string{" \t" + key + "  "}, key, "", ""},
		{"quoted, spaces around", []string{"  \"" + key + "\"\t"}, key, "", ""},
		{"spaces inside the quotes are the key's", []string{`" ` + key + `"`}, "", CodeKeyInvalid, "0x20"},
		{"two lines", []string{key, "other-key-0001"}, "", CodeKeyInvalid, "more than once"},
		{"the same line twice", []string{key, key}, "", CodeKeyInvalid, "more than once"},
		{"a second, empty line", []string{key, ""}, "", CodeKeyInvalid, "more than once"},
		{"bare list", []string{key + ", other-key-0001"}, "", CodeKeyInvalid, "list"},
		{"list of equals", []string{key + "," + key}, "", CodeKeyInvalid, "list"},
		{"list with an empty member", []string{key + ","}, "", CodeKeyInvalid, "list"},
		{"quoted list", []string{`"` + key + `", "other-key-0001"`}, "", CodeKeyInvalid, "list"},
		{"comma inside the quotes", []string{`"a,b,c,d,e"`}, "", CodeKeyInvalid, "','"},
		{"open quote", []string{`"` + key}, "", CodeKeyInvalid, "does not close"},
		{"quote at the end only", []string{key + `"`}, "", CodeKeyInvalid, "0x22"},
		{"quote in the middle", []string{`"order"-0001"`}, "", CodeKeyInvalid, "after the closing quote"},
		{"single quotes", []string{"'" + key + "'"}, "", CodeKeyInvalid, "0x27"},
		{"parameters", []string{`"` + key + `";v=1`}, "", CodeKeyInvalid, "parameters"},
		{"known escape, forbidden character", []string{`"order\"0001"`}, "", CodeKeyInvalid, "0x22"},
		{"known escape, backslash", []string{`"order\\0001"`}, "", CodeKeyInvalid, "0x5c"},
		{"unknown escape", []string{`"order\-0001"`}, "", CodeKeyInvalid, "backslash"},
		{"escape at the end", []string{`"order-0001\`}, "", CodeKeyInvalid, "backslash"},
		{"control inside the quotes", []string{"\"order\x010001\""}, "", CodeKeyInvalid, "0x01"},
		{"not ASCII inside the quotes", []string{"\"order\xff0001\""}, "", CodeKeyInvalid, "0xff"},
		{"not ASCII", []string{"order\xff0001"}, "", CodeKeyInvalid, "0xff"},
		{"token of RFC 8941 with a colon byte sequence", []string{":b3JkZXI=:"}, "", CodeKeyInvalid, "0x3d"},
		{"too short", []string{"seven-7"}, "", CodeKeyInvalid, "7 characters"},
		{"too short, quoted", []string{`"seven-7"`}, "", CodeKeyInvalid, "7 characters"},
		{"longest, quoted", []string{`"` + strings.Repeat("k", 256) + `"`}, strings.Repeat("k", 256), "", ""},
		{"too long", []string{strings.Repeat("k", 257)}, "", CodeKeyInvalid, "257 characters"},
	}

	for _, tt := range tests {
		got, present, err := HeaderKey(tt.values)
		if !present || got != tt.key {
			t.Errorf("%s: %q, present %v; want %q", tt.name, got, present, tt.key)
		}
		assertErrorCodeAndDetail(t, tt.name, err, tt.code, tt.part)
		if err != nil && !strings.Contains(err.Detail, "Idempotency-Key header") {
			t.Errorf("%s: detail %q does not name the header", tt.name, err.Detail)
		}
	}

	for _, none := range [][]string{nil, {}} {
		if got, present, err := HeaderKey(none); got != "" || present || err != nil {
			t.Errorf("HeaderKey without a line = %q, %v, %v; want an absent key and no error", got, present, err)
		}
	}
}

// FuzzHeaderKey: the result is a valid key and is what the header contains. The plain
// and the quoted form are the same key. Two lines are never accepted.
func FuzzHeaderKey(f *testing.F) {
	for _, s := range []string{
		"order-0001", `"order-0001"`, ` "order-0001" `, "", `""`, `"`, `"order\"0001"`, `"order\\0001"`, "a,b", `"order-0001", "b"`,
		`"order-0001";v=1`, strings.Repeat("k", 257), "order\xff0001", "key with spaces", "ключ-0001",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, line string) {
		key, present, err := HeaderKey([]string{line})
		if !present {
			t.Fatalf("HeaderKey reports the line %q as absent", line)
		}
		if err != nil {
			if key != "" || (err.Code != CodeKeyInvalid && err.Code != CodeKeyMissing) {
				t.Fatalf("HeaderKey(%q) = %q, %v; want no key, and key_invalid or key_missing", line, key, err)
			}
			if s := strings.Trim(line, " \t"); CheckKey(s) == nil {
				t.Fatalf("%q is a key and was refused: %v", s, err)
			}
			return
		}

		if bad := CheckKey(key); bad != nil {
			t.Fatalf("HeaderKey(%q) returns the invalid key %q: %v", line, key, bad)
		}
		if s := strings.Trim(line, " \t"); s != key && s != `"`+key+`"` {
			t.Fatalf("%q gives another key: %q", line, key)
		}
		for _, same := range []string{key, `"` + key + `"`, "\t" + key + " "} {
			if got, _, err := HeaderKey([]string{same}); got != key || err != nil {
				t.Fatalf("%q: %q, %v; want %q", same, got, err, key)
			}
		}

		if _, _, err := HeaderKey([]string{line, line}); err == nil || err.Code != CodeKeyInvalid {
			t.Fatalf("HeaderKey with two lines %q = %v, want key_invalid", line, err)
		}
	})
}
