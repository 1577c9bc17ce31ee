package idem

import "testing"

func TestParseTokenAcceptsOnlyPositiveDecimals(t *testing.T) {
	t.Parallel()
	for _, token := range []uint64{1, 9, 10, 1764533000000001, 1<<53 + 1, 1<<64 - 1} {
		if got, err := ParseToken(FormatToken(token)); err != nil || got != token {
			t.Errorf("fencing token %d after a round trip = %d, %v; want it unchanged", token, got, err)
		}
	}
	for _, s := range []string{"", " ", "\t"} {
		_, err := ParseToken(s)
		assertErrorCodeAndDetail(t, s, err, CodeTokenMissing, "token")
	}
	for _, s := range []string{
		"0", "00", "01", "+1", "-1", " 1", "1 ", "1.0", "1e3", "0x1", "1_000", "null",
		"18446744073709551616", "99999999999999999999", "１",
	} {
		got, err := ParseToken(s)
		assertErrorCodeAndDetail(t, s, err, CodeInvalidRequest, "token")
		if got != 0 {
			t.Errorf("ParseToken(%q) = %d beside an error, want 0", s, got)
		}
	}
}
