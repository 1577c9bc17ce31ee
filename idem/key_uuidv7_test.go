package idem

import (
	"strings"
	"testing"
)

func TestCreationTimeIsReadOnlyFromAValidUUIDv7(t *testing.T) {
	t.Parallel()
	// The example of RFC 9562, appendix A.6: 2022-02-22T19:22:22Z.
	const rfc = "017f22e2-79b0-7cc3-98c4-dc0c0c07398f"
	for _, key := range []string{rfc, strings.ToUpper(rfc), "017F22e2-79B0-7cc3-B8c4-dc0c0c07398F"} {
		if ms, ok := BirthOfUUIDv7(key); !ok || ms != 1645557742000 {
			t.Errorf("%s: %d, %v; want 1645557742000", key, ms, ok)
		}
	}

	for key, want := range map[string]int64{
		"00000000-0000-7000-8000-000000000000": 0,
		"ffffffff-ffff-7fff-bfff-ffffffffffff": 1<<48 - 1,
	} {
		if ms, ok := BirthOfUUIDv7(key); !ok || ms != want {
			t.Errorf("%s: %d, %v; want %d", key, ms, ok, want)
		}
	}

	for _, key := range []string{
		"", "order-2026:0001",
		"017f22e2-79b0-4cc3-98c4-dc0c0c07398f",   // version 4
		"017f22e2-79b0-8cc3-98c4-dc0c0c07398f",   // version 8
		"017f22e2-79b0-7cc3-18c4-dc0c0c07398f",   // variant 0
		"017f22e2-79b0-7cc3-c8c4-dc0c0c07398f",   // variant 110
		"017f22e279b07cc398c4dc0c0c07398f",       // no hyphens
		"017f22e2-79b0-7cc3-98c4-dc0c0c07398",    // one character short
		"017f22e2-79b0-7cc3-98c4-dc0c0c07398f0",  // one character too long
		"urn:uuid:" + rfc,                        // only contains a UUIDv7
		"017f22e2:79b0-7cc3-98c4-dc0c0c07398f",   // no hyphen at 8
		"017f22e2-79b0-7cc3-98c4-dc0c0c07398g",   // not hexadecimal
		"-17f22e2-79b0-7cc3-98c4-dc0c0c07398f",   // a hyphen instead of a digit
		"{017f22e2-79b0-7cc3-98c4-dc0c0c07398f}", // in braces
	} {
		if ms, ok := BirthOfUUIDv7(key); ok || ms != 0 {
			t.Errorf("BirthOfUUIDv7(%s) = %d, want it refused as no UUIDv7", key, ms)
		}
	}
}
