package idem

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestKeyMustHave8To256Characters(t *testing.T) {
	t.Parallel()
	for n, ok := range map[int]bool{1: false, 7: false, 8: true, 9: true, 255: true, 256: true, 257: false, 1 << 20: false} {
		code := Code("")
		if !ok {
			code = CodeKeyInvalid
		}
		assertErrorCodeAndDetail(t, fmt.Sprintf("%d characters", n), CheckKey(strings.Repeat("k", n)), code)
	}
	assertErrorCodeAndDetail(t, "7", CheckKey("seven-7"), CodeKeyInvalid, "key has 7 characters", "8 to 256")
	assertErrorCodeAndDetail(t, "257", CheckKey(strings.Repeat("k", 257)), CodeKeyInvalid, "257 characters")
	assertErrorCodeAndDetail(t, "runes", CheckKey("äöü"), CodeKeyInvalid, "3 characters", "6 bytes")
}

func TestCheckKeyAcceptsOnlyTheAllowedBytes(t *testing.T) {
	t.Parallel()
	grammar := regexp.MustCompile(`^[A-Za-z0-9._:-]$`)
	for c := range 256 {
		b := string([]byte{byte(c)})
		for _, at := range []int{0, 4, 8} {
			key := "abcdefgh"[:at] + b + "abcdefgh"[at:]
			if grammar.MatchString(b) {
				assertErrorCodeAndDetail(t, fmt.Sprintf("%q", key), CheckKey(key), "")
				continue
			}
			assertErrorCodeAndDetail(t, fmt.Sprintf("%q", key), CheckKey(key), CodeKeyInvalid,
				fmt.Sprintf("0x%02x", c), fmt.Sprintf("offset %d", at))
		}
	}
}

func TestB55_BlankKeyIsRefusedAsMissing(t *testing.T) {
	t.Parallel()
	for _, s := range []string{"", " ", "        ", strings.Repeat(" ", 300), "\t\n\r ", "\u00a0\u2003\u3000"} {
		assertErrorCodeAndDetail(t, fmt.Sprintf("key %q", s), CheckKey(s), CodeKeyMissing, "key is missing")
		_, present, err := HeaderKey([]string{s})
		if !present {
			t.Errorf("header %q: an empty line counts as no line, and the fingerprint would be taken", s)
		}
		assertErrorCodeAndDetail(t, fmt.Sprintf("header %q", s), err, CodeKeyMissing, "Idempotency-Key header")
	}
	for _, s := range []string{`""`, `"   "`, ` "" `} {
		_, present, err := HeaderKey([]string{s})
		if !present {
			t.Errorf("HeaderKey reports the line %q as absent", s)
		}
		assertErrorCodeAndDetail(t, "header "+s, err, CodeKeyMissing, "Idempotency-Key header")
	}
	var r ReserveRequest
	if err := Unmarshal([]byte(`{"key":null}`), &r); err != nil || r.Key != nil {
		t.Errorf("key null: %v, %v; want an absent key", r.Key, err)
	}
	if err := Unmarshal([]byte(`{"key":""}`), &r); err != nil || r.Key == nil {
		t.Errorf("empty key: %v, %v; want it present, or the key would silently come from another source", r.Key, err)
	}
}
