package idem_test

import (
	"strings"
	"testing"

	"github.com/onced/onced/idem"
)

// Keys that existing clients send are accepted, and stored as valid keys of the API.
func TestStoredKeysAreValidDistinctAndStable(t *testing.T) {
	t.Parallel()
	const uuid = "0192f1a0-7b3c-7def-8123-456789abcdef"
	sent := []string{
		"order-0001", uuid, "12345", "7", "{" + uuid + "}", "dGhlIGtleQ+/==", "Bestellung ä", strings.Repeat("x", 255), strings.Repeat("/", 255),
		"sent:" + strings.Repeat("0", 64), "caller:" + strings.Repeat("0", 64), "trade:binance:BTCUSDT:BUY:1:live:29000000",
		idem.StoredKey("12345", ""), idem.StoredKey("12345", "alice"), idem.StoredKey("order-0001", "alice"),
	}

	seen := map[string]string{}
	for _, key := range sent {
		if err := idem.CheckSentKey(key); err != nil {
			t.Errorf("CheckSentKey(%s) = %v, want it accepted", key, err)
		}
		for _, caller := range []string{"", "alice", "bob", "alic"} {
			stored := idem.StoredKey(key, caller)
			if err := idem.CheckKey(stored); err != nil {
				t.Errorf("%s of %q is stored as %s: %v", key, caller, stored, err)
			}
			if other, taken := seen[stored]; taken {
				t.Errorf("%s of %q is stored as %s, and so is %s", key, caller, stored, other)
			}
			seen[stored] = key + " of " + caller
		}
	}

	for _, key := range sent[:2] {
		if got := idem.StoredKey(key, ""); got != key {
			t.Errorf("the valid key %s is stored as %s, want it unchanged", key, got)
		}
	}

	// These results must never change, or existing records would not be found.
	for _, c := range [][3]string{
		{"12345", "", "sent:0be3dc9700f9f1c1f2a6d415d086cc9e8cd711aedd57bc66e03c0df3e6e82258"},
		{"order-0001", "alice", "caller:b4bfd914fea46dfda3f691db449af5beb8885ca2b97839584e4e80bcbe165e19"},
	} {
		if got := idem.StoredKey(c[0], c[1]); got != c[2] {
			t.Errorf("%s of %q is stored as %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestCheckSentKeyRefusesEmptyLongAndUnprintableKeys(t *testing.T) {
	t.Parallel()
	for key, code := range map[string]idem.Code{
		"": idem.CodeKeyMissing, " ": idem.CodeKeyMissing, strings.Repeat("x", 256): idem.CodeKeyInvalid,
		"a\x00b": idem.CodeKeyInvalid, "a\nb": idem.CodeKeyInvalid, "\xe4": idem.CodeKeyInvalid, "a\u200bb": idem.CodeKeyInvalid,
	} {
		if err := idem.CheckSentKey(key); err == nil || err.Code != code {
			t.Errorf("%q: %v, want %s", key, err, code)
		}
	}
}

func TestSentHeaderKeyAcceptsOneBareOrQuotedKey(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"12345": "12345", `"12345"`: "12345", `"a,b"`: "a,b", "a+/b==": "a+/b==", `"a\"b"`: `a"b`,
		"a,b": "", `"a`: "", `"a";v=1`: "", "": "", "a\tb": "",
	} {
		got, present, err := idem.SentHeaderKey([]string{line})
		if got != want || !present || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v, %v, want %q", line, got, present, err, want)
		}
	}
	if _, _, err := idem.SentHeaderKey([]string{"a", "a"}); err == nil {
		t.Error("SentHeaderKey accepts two header lines")
	}
}
