package outcomefile

import (
	"io"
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

func TestJoinedFilesLoseTheMarksBetweenThem(t *testing.T) {
	for _, joined := range []string{
		"\ufeffcaller,key,verdict\r\nalice,order-0001,committed\r\n\ufeffbob,order-0002,committed\r\n\ufeff",
		"\ufeffcaller,key,verdict\nalice,order-0001,committed\n\ufeff\ufeff\"bob\",order-0002,committed",
		"\ufeff" + `{"caller":"alice","key":"order-0001","verdict":"committed"}` + "\n\ufeff" + `{"caller":"bob","key":"order-0002","verdict":"committed"}`,
	} {
		next, err := Open(strings.NewReader(joined))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"alice", "bob"} {
			if row, err := next(); err != nil || row.Caller != want {
				t.Errorf("row of %q has the caller %q, %v; want %q", joined, row.Caller, err, want)
			}
		}
		if _, err := next(); err != io.EOF {
			t.Errorf("after the rows of %q: error = %v, want io.EOF", joined, err)
		}
	}
}
