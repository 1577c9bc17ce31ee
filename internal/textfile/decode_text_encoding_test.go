package textfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestTextIsDecodedExactlyOrRefusedWithItsCause(t *testing.T) {
	long, longUTF16 := strings.Repeat("a", 5000), strings.Repeat("a\x00", 5000)
	zeros := func(n int) string { return strings.Repeat("\x00", n) }
	for _, c := range []struct {
		name, saved, want string
		err               error
	}{
		{"empty", "", "", nil},
		{"only a mark", "\ufeff", "", nil},
		{"UTF-8", "ä", "ä", nil},
		{"UTF-8 with a mark", "\ufeffä", "ä", nil},
		{"a mark in the middle", "\ufeffa\ufeffb", "a\ufeffb", nil},
		{"Latin-1", "Zo\xeb", "Zo\xeb", nil},
		{"Latin-1 after a mark", "\ufeffZo\xeb", "Zo\xeb", nil},
		{"a final NUL", "ab\x00", "ab\x00", nil},
		{"padded fields", strings.Repeat("ab"+zeros(200), 3), strings.Repeat("ab"+zeros(200), 3), nil},
		{"U+FFFD in UTF-8", "\ufeff\ufffd" + long + "\ufffd", "\ufffd" + long + "\ufffd", nil},
		{"UTF-16LE", "\xff\xfe\xe4\x00", "ä", nil},
		{"UTF-16BE", "\xfe\xff\xd8\x34\xdd\x1e", "\U0001d11e", nil},
		{"U+FFFD in UTF-16LE", "\xff\xfe\xfd\xff" + longUTF16 + "\xfd\xff", "\ufffd" + long + "\ufffd", nil},
		{"U+FFFD in UTF-16BE", "\xfe\xff\x00a\xff\xfd", "a\ufffd", nil},

		{"UTF-16LE without a mark", "a\x00b\x00", "", errBeginsWithNUL},
		{"UTF-16BE without a mark", "\x00a\x00b", "", errBeginsWithNUL},
		{"UTF-32", "\xff\xfe\x00\x00a\x00\x00\x00", "", errBeginsWithNUL},
		{"a zeroed sector", long + zeros(512) + "b", long + zeros(255), errZeroedBlock},
		{"a zeroed sector in UTF-16", "\xff\xfea\x00b\x00" + zeros(512) + "c\x00", "ab" + zeros(255), errZeroedBlock},
		{"half of a unit", "\xff\xfea\x00b", "a", errDamagedUTF16},
		{"a first surrogate at the end", "\xfe\xff\xd8\x34", "", errDamagedUTF16},
		{"a first surrogate alone", "\xfe\xff\x00a\xd8\x34\x00b", "a", errDamagedUTF16},
		{"a second surrogate alone", "\xff\xfe" + longUTF16 + "\x1e\xddb\x00", long, errDamagedUTF16},
	} {
		for _, in := range []io.Reader{strings.NewReader(c.saved), iotest.OneByteReader(strings.NewReader(c.saved))} {
			if got, err := io.ReadAll(NewReader(in)); string(got) != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s, from a %T: got %.40q and %v, want %.40q and %v", c.name, in, got, err, c.want, c.err)
			}
		}
	}
}

func TestReadNamesTheFileThatItRefuses(t *testing.T) {
	name := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(name, []byte("a\x00b\x00"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := Read(name); text != nil || !errors.Is(err, errBeginsWithNUL) || !strings.Contains(err.Error(), name) {
		t.Errorf("Read of UTF-16 without a mark = %q, %v, want no text, and an error with the cause and %s", text, err, name)
	}
}
