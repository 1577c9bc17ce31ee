package encryption

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestKeyFileToleratesEncodingsLineEndingsAndComments(t *testing.T) {
	second := NewKey()
	clean := knownKey + "\n" + second.Line(time.Time{})
	utf16 := "\xff\xfe" + strings.Join(strings.Split(clean, ""), "\x00") + "\x00"
	for name, text := range map[string]string{
		"clean":            clean,
		"no final newline": strings.TrimSpace(clean),
		"CRLF":             strings.ReplaceAll(clean, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(clean, "\n", "\r"),
		"byte order mark":  "\ufeff" + clean,
		"joined files":     "\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n\ufeff") + "\x1a",
		"UTF-16":           utf16,
		"comments":         "# keys of the shop\n\n  # Schl\xfcssel\n" + strings.ReplaceAll(clean, "\n", "#old\n\n"),
		"blanks":           "\t " + strings.ReplaceAll(clean, "\n", "\u00a0 \n "),
		"hexadecimal":      strings.Replace(clean, knownKey, strings.ToUpper(knownHex), 1),
		"twice":            clean + knownHex,
	} {
		keys, err := Parse([]byte(text))
		if got, want := fmt.Sprint(keys), fmt.Sprintf("[%s %s]", knownID, second.ID()); got != want || err != nil {
			t.Errorf("Parse of a key file (%s) = %s, %v; want %s", name, got, err, want)
		}
	}
}

func TestBadKeyErrorNamesTheLineButNotTheKey(t *testing.T) {
	bad := []string{
		knownKey + knownKey, knownKey + " " + knownKey, `"` + knownKey + `"`, "key=" + knownKey,
		knownHex + "00", knownKey[:9] + "!" + knownKey[10:],
	}
	for _, key := range []string{knownKey, knownHex} {
		for cut := 8; cut < len(key); cut++ {
			bad = append(bad, key[:cut])
		}
	}
	for _, line := range bad {
		keys, err := Parse([]byte("# keys\r\n" + knownKey + "\r\n" + line + "\r\n"))
		if keys != nil || err == nil || !strings.HasPrefix(err.Error(), "line 3 ") || strings.Contains(err.Error(), line[:8]) {
			t.Errorf("Parse with the bad line %s = %v, %v; want only an error that names line 3 and does not quote it",
				line, keys, err)
		}
	}
}

func TestOversizedOrIrregularKeyFileIsRejected(t *testing.T) {
	var text []byte
	for range maxKeys {
		text = append(text, NewKey().Line(time.Time{})...)
	}
	if keys, err := Parse(text); len(keys) != maxKeys {
		t.Errorf("Parse of a full key file returned %d keys, %v; want %d", len(keys), err, maxKeys)
	}
	for want, text := range map[string]string{"more than 256 keys": string(text) + knownKey, "more than 256 KiB": strings.Repeat("\n", maxFileBytes+1)} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse of a key file beyond a limit: error = %v, want %s", err, want)
		}
	}
	if _, err := Open(t.TempDir()); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("Open of a folder: error = %v, want \"not a regular file\"", err)
	}
}

func FuzzKeyFile(f *testing.F) {
	f.Add([]byte(knownKey + " # a\r\n\n" + knownHex))
	f.Add([]byte("\xff\xfe#\x00\n\x00a\x00"))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := Parse(text)
		if err != nil {
			if keys != nil || len(err.Error()) > 140 {
				t.Errorf("Parse of a bad key file = %v, %v; want no keys and an error of at most 140 bytes",
					keys, err)
			}
			return
		}
		var written []byte
		for _, k := range keys {
			written = append(written, k.Line(time.Time{})...)
		}
		if again, err := Parse(written); err != nil || fmt.Sprint(again) != fmt.Sprint(keys) {
			t.Errorf("the keys %v are written and parsed again as %v, %v; want the same", keys, again, err)
		}
	})
}
