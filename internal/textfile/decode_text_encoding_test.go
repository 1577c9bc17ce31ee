package textfile

import "testing"

func TestDecodeStripsTheBOMAndConvertsValidUTF16(t *testing.T) {
	for saved, want := range map[string]string{
		"":                         "",
		"ä":                        "ä",
		"\ufeffä":                  "ä",
		"\xff\xfe\xe4\x00":         "ä",
		"\xfe\xff\xd8\x34\xdd\x1e": "\U0001d11e",
		"\xfe\xff\xd8\x34":         "\xfe\xff\xd8\x34",
		"\xff\xfea":                "\xff\xfea",
	} {
		if got := string(Decode([]byte(saved))); got != want {
			t.Errorf("Decode(%q) = %q, want %q", saved, got, want)
		}
	}
}
