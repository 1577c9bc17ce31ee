package cmdline

import (
	"strings"
	"testing"
)

func TestATerminalGetsNoControlCharacters(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"größe\t€ 😀\ufffd\r\nnext\n": "größe\t€ 😀\ufffd\r\nnext\n",
		"\x1b]0;title\a":             `\u001b]0;title\u0007`,
		"\u009b2J\x7f":               `\u009b2J\u007f`,
		"paid\rfailed\b":             `paid\u000dfailed\u0008`,
		"\u202eliaf":                 `\u202eliaf`,
		"\x9b2J\xe2\x82.":            `\x9b2J\xe2\x82.`,
	} {
		if got := Printable(text); got != want {
			t.Errorf("Printable(%q) = %q, want %q", text, got, want)
		}
		text, want = strings.ReplaceAll(text, "\r\n", "\n"), strings.ReplaceAll(want, "\r\n", "\n")
		var screen strings.Builder
		terminal := &Terminal{Raw: &screen}
		for i := range len(text) {
			if n, err := terminal.Write([]byte{text[i]}); n != 1 || err != nil {
				t.Fatalf("Write of one byte = %d, %v; want 1, nil", n, err)
			}
		}
		if screen.String() != want {
			t.Errorf("%q byte by byte: %q, want %q", text, &screen, want)
		}
	}
}
