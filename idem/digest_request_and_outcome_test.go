package idem

import (
	"encoding/json/jsontext"
	"strings"
	"testing"
)

// equalNumberSpellings is the table in the documentation: which spellings are the same number.
// Each line is one class, and different classes have different digests.
var equalNumberSpellings = [][]string{
	{"0", "-0", "0.0", "-0.0", "0e0", "0E+5", "0e400", "0.000"},
	{"1", "1.0", "1e0", "1.000", "10e-1", "0.1e1", "1E+0", "1.00000000000000000000000"},
	{`"1"`},
	{"-1", "-1.0", "-1e0"},
	{"100", "1e2", "1E2", "100.0"},
	{"0.1", "1e-1", "0.10", "0.10000000000000001"}, // the last one is the output of %.17g
	{"0.30000000000000004"},
	{"8.500000000000002", "8.5000000000000018"},  // 8.500000000000001 is refused
	{"123456789012345.68", "123456789012345.69"}, // only the 17th digit differs
	{"123456789012345.6"},
	{"123456789012345.7"},
	{"333333333.33333329", "333333333.3333333", "333333333.33333331"},
	{"0.3"},
	{"9007199254740991", "9007199254740991.0"},
	{"9007199254740992", "9007199254740992.0", "9.007199254740992e15"},
	{"9007199254740993"},
	{"9007199254740994", "9007199254740994.0"},
	{"18446744073709551615"},
	{"18446744073709551616"},
	{"100000000000000000000", "1e20"},
	{"1000000000000000000000"}, // the same value as the next line, but an integer without exponent is different
	{"1e21", "1.0e21"},
	{"5e-324", "4.9406564584124654e-324"},
	{"1.7976931348623157e308", "1.7976931348623157E+308"},
}

func TestB54_EqualNumbersHaveTheSameDigest(t *testing.T) {
	t.Parallel()
	seen := map[string]string{}
	for _, class := range equalNumberSpellings {
		first, err := Digest(jsontext.Value(class[0]))
		if err != nil {
			t.Errorf("Digest(%s) = %v, want it accepted", class[0], err)
			continue
		}
		if other, taken := seen[first]; taken {
			t.Errorf("%s and %s share a digest", class[0], other)
		}
		seen[first] = class[0]
		for _, same := range class[1:] {
			if got, err := Digest(jsontext.Value(same)); err != nil || got != first {
				t.Errorf("%s: %s, %v; want the digest of %s", same, got, err, class[0])
			}
		}
	}
}

func TestB54_DigestIgnoresMemberOrderAndEscapes(t *testing.T) {
	t.Parallel()
	digest := func(s string) string {
		d, err := Digest(jsontext.Value(s))
		if err != nil {
			t.Errorf("Digest(%s) = %v, want it accepted", s, err)
		}
		return d
	}

	for _, same := range [][2]string{
		{`{"a":1,"b":2}`, `{"b":2,"a":1}`},
		{`{"a":{"x":[1],"y":2}}`, "{\"a\" : {\"y\":2,\n\"x\":[1]}}"},
		{`"\u00e9"`, `"é"`},
		{`"\/"`, `"/"`},
		{``, `null`},
		{``, ` null `},
	} {
		if digest(same[0]) != digest(same[1]) {
			t.Errorf("%s and %s have different digests, want the same", same[0], same[1])
		}
	}

	for _, other := range [][2]string{
		{`[1,2]`, `[2,1]`},
		{`{"a":[{"b":1},{"c":2}]}`, `{"a":[{"c":2},{"b":1}]}`},
		{`1`, `"1"`},
		{`true`, `"true"`},
		{`null`, `"null"`},
		{`null`, `{}`},
		{`{"a":null}`, `{}`},
		{`{"a":1}`, `{"A":1}`},
		{"\"\u00e9\"", "\"e\u0301\""}, // NFC and NFD: text is compared as it was sent
		{`[]`, `[[]]`},
		{`["a","b"]`, `["a,b"]`},
		{`9007199254740993`, `9007199254740992`},
		// These have the same 32-bit FNV-1a digest, fsm/DESIGN.md, "Why these rules".
		{`{"amount":86351,"to":"acct_7094"}`, `{"amount":112556,"to":"acct_2726"}`},
	} {
		if digest(other[0]) == digest(other[1]) {
			t.Errorf("%s and %s have the same digest, want different ones", other[0], other[1])
		}
	}

	for _, bad := range []string{`{"a":1,"a":1}`, `"\ud800"`, "1e400", "{"} {
		_, err := Digest(jsontext.Value(bad))
		assertErrorCodeAndDetail(t, bad, err, CodeInvalidRequest, "request")
	}

	// Output of sha256sum for the four bytes null, for {"a":1} and for ["é<\n",1.5].
	for in, want := range map[string]string{
		"":         "sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b",
		`{"a": 1}`: "sha256-015abd7f5cc57a2dd94b7590f04ad8084273905ee33ec5cebeae62276a97f862",

		`["\u00e9<\n", 15e-1]`: "sha256-c6e71a6ae289019822ee070fde6b5529f072d9894a6df6782868d5916cf88e25",
	} {
		if got := digest(in); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
		assertErrorCodeAndDetail(t, "the digest as a requestHash", CheckRequestHash(want), "")
	}
}

func TestB53_OutcomeDigestCoversVerdictErrorCodeAndResponse(t *testing.T) {
	t.Parallel()
	type outcome struct {
		kind, code, response string
		present              bool
	}
	seen := map[string]outcome{}
	for _, o := range []outcome{
		{"committed", "", "", false},
		{"committed", "", "null", true},
		{"committed", "", `""`, true},
		{"committed", "", "{}", true},
		{"committed", "", `{"a":1}`, true},
		{"committed", "", `{"a":2}`, true},
		{"committed", "", `{"a":1e400}`, true},
		{"committed", "", `{"a":1E400}`, true},
		{"failed", "", "", false},
		{"failed", "", "null", true},
		{"failed", "e", "null", true},
		{"failed", "en", "ull", false},
		{"faile", "de", "null", true},
		{"failed", "declined", "", false},
		{"failed", "declined", `{"a":1}`, true},
		{"", "faileddeclined", "", false},
	} {
		d, err := OutcomeDigest(o.kind, o.code, jsontext.Value(o.response), o.present)
		if err != nil {
			t.Errorf("OutcomeDigest(%+v) = %v, want it accepted", o, err)
		}
		if other, taken := seen[d]; taken {
			t.Errorf("%+v and %+v share a digest", o, other)
		}
		seen[d] = o
	}

	a, _ := OutcomeDigest("committed", "", jsontext.Value(`{"a":1.0,"b":[2]}`), true)
	b, _ := OutcomeDigest("committed", "", jsontext.Value(`{ "b":[2], "a":1 }`), true)
	if a != b {
		t.Error("member order and spelling make another outcome")
	}

	// The response of an effect must be recordable, whatever numbers it contains.
	a, err := OutcomeDigest("committed", "", jsontext.Value(`{"rate":0.1234567890123456789,"b":1}`), true)
	assertErrorCodeAndDetail(t, "19 digits", err, "")
	b, _ = OutcomeDigest("committed", "", jsontext.Value(`{"b":1, "rate":0.1234567890123456789}`), true)
	if a != b {
		t.Error("the same numbers, spelled alike, make another outcome")
	}

	for _, bad := range []string{"", "{", `{"a":1,"a":1e400}`, `["\ud800",1e400]`, strings.Repeat("[", 65) + strings.Repeat("]", 65)} {
		_, err := OutcomeDigest("committed", "", jsontext.Value(bad), true)
		assertErrorCodeAndDetail(t, bad, err, CodeInvalidRequest, "response")
	}
}

// Records store these digests. If one changed, a repeated commit would count as another outcome.
func TestOutcomeDigestsAreStable(t *testing.T) {
	t.Parallel()
	for _, o := range []struct{ kind, code, response, sum string }{
		{"committed", "", ``, "0affefc08bfa25ad6bdc3084026acf40769d84f2e350a633a10280691c7a9380"},
		{"committed", "", `null`, "2504e6bb19fe074ab4ea1d5870711025bd323606ec6ee7513b9a9a537d498812"},
		{"committed", "", `{"b":[2],"a":1}`, "e1813c175f379d44309f2219b80a2ee18a47e7a8d9e93b6d5cb8fa3d409b3ddb"},
		{"committed", "", `{"b":"\u00e9<\n", "a":1.50e0}`, "c9f9523752c4d8bafe3d108fbec25da6cce8d2e19e96262ce58c86b30c50ed14"},
		{"committed", "", `{"c":9007199254740993, "b":1E400, "a":1.50}`, "ec78438727157abc1f2cff69ce0e5d75ecb967db382a2c61003d237067100f5d"},
		{"failed", "declined", ``, "b2da262a5dd311293fb697fa6a1780085f204c8c5a18ef375e5986cbbb0d6f74"},
		{"failed", "declined", `{"a":1}`, "19248d3522fe1892d90c1606307e429ef56ce49dfca6327582e53de844c0d9ce"},
	} {
		got, err := OutcomeDigest(o.kind, o.code, jsontext.Value(o.response), o.response != "")
		if want := "sha256-" + o.sum; err != nil || got != want {
			t.Errorf("%s with the code %q and the response %q: digest = %s, %v; want %s",
				o.kind, o.code, o.response, got, err, want)
		}
	}
}
