package outcomefile

import (
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// A key that is changed or hidden in a ledger seems not to have run.
func TestADamagedLedgerIsRefusedAndNoKeyIsChanged(t *testing.T) {
	const key = "order-0001"
	begin := "customer,key,note\n" + strings.Repeat("ann,"+key+",\n", 500) // more than the reader's first buffer
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(begin + "bob,")
	for cause, saved := range map[string]string{
		"without a byte order mark":                             utf16[2:],
		"line 502: the text is damaged UTF-16":                  utf16 + "\x34\xd8,\x00\n\x00",
		"line 502: the text is damaged by a block of NUL bytes": begin + "bob," + key + ",a" + strings.Repeat("\x00", 512) + "z\n",
	} {
		var keys []string
		err := ReadLedger(strings.NewReader(saved), func(e Effect) error { keys = append(keys, e.Key); return nil })
		if err == nil || !strings.Contains(err.Error(), cause) || slices.ContainsFunc(keys, func(k string) bool { return k != key }) {
			t.Errorf("got the keys %q and %v, want no other key than %s, and an error with %q", slices.Compact(keys), err, key, cause)
		}
	}
}
