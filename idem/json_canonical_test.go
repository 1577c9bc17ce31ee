package idem

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

func TestCanonicalSortsAndNormalizesJSON(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"null": "null", " true ": "true", `"a"`: `"a"`, "[]": "[]", "{}": "{}", "0": "0",
		`{"b":1,"a":2}`:                   `{"a":2,"b":1}`,
		"{ \"a\" :\t[ 1 ,\r\n2 ] }":       `{"a":[1,2]}`,
		`[{"b":[],"a":{}},[2,1]]`:         `[{"a":{},"b":[]},[2,1]]`,
		`"\u0061\/\u00e9\u001F\u0008"`:    "\"a/é\\u001f\\b\"",
		`"\uD83D\uDE42"`:                  `"🙂"`,
		`{"\ufb33":1,"\ud83d\ude00":2}`:   "{\"\U0001F600\":2,\"\ufb33\":1}", // sorted by UTF-16, not by code point
		`{"":0,"aa":1,"a":2,"A":3,"é":4}`: `{"":0,"A":3,"a":2,"aa":1,"é":4}`,
		// RFC 8785 section 3.2.2
		`{"numbers":[333333333.33333329,1E30,4.50,2e-3,0.000000000000000000000000001]}`: `{"numbers":[333333333.3333333,1e+30,4.5,0.002,1e-27]}`,
	} {
		before := bytes.Clone([]byte(in))
		got, err := Canonical(jsontext.Value(in))
		if err != nil || string(got) != want {
			t.Errorf("%s: %s, %v; want %s", in, got, err, want)
			continue
		}
		if oracle := oracleCanonicalJSON(t, before); oracle != want {
			t.Errorf("%s: the oracle's form = %s, want %s", in, oracle, want)
		}
	}
	v := jsontext.Value(`{"b":1, "a":2}`)
	if _, err := Canonical(v); err != nil || string(v) != `{"b":1, "a":2}` {
		t.Errorf("the input was changed: %s, %v", v, err)
	}
}

func TestCanonicalRefusesInvalidOrAmbiguousJSON(t *testing.T) {
	t.Parallel()
	nest := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for in, part := range map[string]string{
		"":                           "empty",
		"  ":                         "empty",
		`{"a":`:                      "too early",
		`"open`:                      "too early",
		"{a:1}":                      "well-formed",
		"[1,]":                       "well-formed",
		"01":                         "after its end",
		"+1":                         "well-formed",
		".5":                         "well-formed",
		"1.x":                        "well-formed",
		"NaN":                        "well-formed",
		"1 2":                        "after its end",
		`"a" "b"`:                    "after its end",
		"{} ]":                       "after its end",
		"\ufeff{}":                   "well-formed",
		`{"a":1,"b":2,"a":3}`:        "field /a more than once",
		`{"x":[{"a":1,"\u0061":3}]}`: "field /x/0/a more than once",
		`{"a":"\ud800"}`:             "at /a",
		`{"a":"\udc00\ud800"}`:       "at /a",
		`{"\ud800":1}`:               "surrogate",
		"{\"a\":\"\xff\"}":           "at /a",
		"{\"a\":\"\xed\xa0\x80\"}":   "UTF-8", // a surrogate encoded as UTF-8
		"\"tab\tbed\"":               "well-formed",
		nest(65):                     "deeper than 64",
		nest(100_000):                "deeper than 64",
		strings.Repeat("[", 70):      "deeper than 64",
		strings.Repeat(`{"a":`, 65) + "1" + strings.Repeat("}", 65): "/a/a/a/a",
		`{"a":[0,{"b~/c":1e400}]}`:                                  "at /a/1/b~0~1c: the number 1e400",
		`[1e309]`:                                                   "too large",
		`[-1.8e308]`:                                                "too large",
		strings.Repeat("9", 310):                                    "too large",
		`0.1234567890123456789`:                                     "17 significant digits",
		`1.00000000000000000001`:                                    "17 significant digits",
		`123456789012345678e1`:                                      "17 significant digits",
		`9007199254740993.0`:                                        "no value",
		`9.007199254740993e15`:                                      "no value",
		`0.99999999999999999`:                                       "no value",
		`8.500000000000001`:                                         "no value", // the same float64 as 8.500000000000002
		`4503599627370497.5`:                                        "no value",
		`9007199254740993.5`:                                        "no value",
		`1.0000000000000001`:                                        "no value",
		`12345678901234567.0`:                                       "no value",
		`1.2345678901234567e-400`:                                   "no value",
		`1.2345678901234567e-320`:                                   "no value",
		`1e-400`:                                                    "no value",
		`4e-324`:                                                    "no value",
		`{"long":1.` + strings.Repeat("1", 100_000) + `}`: "...",
	} {
		name := truncateForError(in)
		got, err := Canonical(jsontext.Value(in))
		assertErrorCodeAndDetail(t, name, err, CodeInvalidRequest, part)
		if got != nil {
			t.Errorf("%s: Canonical returns bytes beside an error, want none", name)
		}
		if err != nil && len(err.Detail) > 500 {
			t.Errorf("%s: the error's detail has %d bytes, want at most 500", name, len(err.Detail))
		}
	}

	for _, in := range []string{nest(64), `"` + nest(200) + `"`, `"\"[[1e400"`, `"\\"`, `{"1e400":1}`, strings.Repeat("9", 308)} {
		if _, err := Canonical(jsontext.Value(in)); err != nil {
			t.Errorf("Canonical(%s) = %v, want it accepted", truncateForError(in), err)
		}
	}
}

// TestCanonicalNumbersMatchTheOracle prints random numbers in many ways. A number that is
// accepted must have the form of RFC 8785 and the same float64. Two numbers with the
// same form must be the same float64 or the same integer. Everything that a program
// prints from a float64 must be accepted.
func TestCanonicalNumbersMatchTheOracle(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(54, 8785))
	check := func(s string, mustTake bool) {
		form, err := Canonical(jsontext.Value(s))
		if err != nil {
			if mustTake {
				t.Fatalf("Canonical(%s) = %v, want it accepted", s, err)
			}
			return
		}

		if want := oracleFormatNumber(t, s); string(form) != want {
			t.Fatalf("Canonical(%s) = %s, want %s as from the oracle", s, form, want)
		}
		if parseFloatOrNaN(s) != parseFloatOrNaN(string(form)) {
			t.Fatalf("Canonical(%s) = %s, want the same float64", s, form)
		}
		if again, err := Canonical(form); err != nil || string(again) != string(form) {
			t.Fatalf("%s: %s is not its own form: %s, %v", s, form, again, err)
		}
		if _, n := significantDigits([]byte(s)); n <= 15 && !sameNumericValue(t, s, string(form)) {
			t.Fatalf("Canonical(%s) = %s, want exactly the same value", s, form)
		}
	}

	for range 20_000 {
		f := math.Float64frombits(random.Uint64())
		if math.IsNaN(f) || math.IsInf(f, 0) {
			continue
		}
		check(strconv.FormatFloat(f, 'e', -1, 64), true)
		check(strconv.FormatFloat(f, 'e', 16, 64), true) // like %.17g
		if e := math.Abs(f); e > 1e-5 && e < 1e15 {
			check(strconv.FormatFloat(f, 'f', -1, 64), true)
		}
		check(fmt.Sprintf("%d.%de%d", random.Int64N(1e9), random.Int64N(1e9), random.IntN(700)-350), false)
		check(strconv.FormatUint(random.Uint64(), 10)+"."+strconv.FormatUint(random.Uint64N(1000), 10), false)
		check("-"+strconv.FormatUint(random.Uint64(), 10)+strconv.FormatUint(random.Uint64N(1e18)+1e17, 10), true)
		// Amounts with up to 13 digits before the point and two after it are always
		// accepted.
		check(fmt.Sprintf("%d.%02d", random.Int64N(1e13), random.IntN(100)), true)
	}
}

// TestCanonicalNumbersMatchRFC8785AppendixB compares the form of each float64 in the appendix with the text
// that the RFC requires.
func TestCanonicalNumbersMatchRFC8785AppendixB(t *testing.T) {
	t.Parallel()
	for bits, want := range map[uint64]string{
		0x0000000000000000: "0",
		0x8000000000000000: "0",
		0x0000000000000001: "5e-324",
		0x8000000000000001: "-5e-324",
		0x7fefffffffffffff: "1.7976931348623157e+308",
		0x4340000000000000: "9007199254740992",
		0xc340000000000000: "-9007199254740992",
		0x4430000000000000: "295147905179352830000",
		0x44b52d02c7e14af5: "9.999999999999997e+22",
		0x44b52d02c7e14af6: "1e+23",
		0x44b52d02c7e14af7: "1.0000000000000001e+23",
		0x444b1ae4d6e2ef4e: "999999999999999700000",
		0x444b1ae4d6e2ef4f: "999999999999999900000",
		0x444b1ae4d6e2ef50: "1e+21",
		0x3eb0c6f7a0b5ed8c: "9.999999999999997e-7",
		0x3eb0c6f7a0b5ed8d: "0.000001",
		0x41b3de4355555553: "333333333.3333332",
		0x41b3de4355555554: "333333333.33333325",
		0x41b3de4355555555: "333333333.3333333",
		0x41b3de4355555556: "333333333.3333334",
		0x41b3de4355555557: "333333333.33333343",
		0xbecbf647612f3696: "-0.0000033333333333333333",
		0x43143ff3c1cb0959: "1424953923781206.2",
	} {
		in := strconv.FormatFloat(math.Float64frombits(bits), 'e', -1, 64)
		if got, err := Canonical(jsontext.Value(in)); err != nil || string(got) != want {
			t.Errorf("%016x %s: %s, %v; want %s", bits, in, got, err, want)
		}
		if got, err := Canonical(jsontext.Value(want)); err != nil || string(got) != want {
			t.Errorf("%s is not its own form: %s, %v", want, got, err)
		}
	}
}

// jsonSeeds are the seeds of the fuzz tests for JSON.
var jsonSeeds = []string{
	"null", "0", "-0", "1.0", "1e400", "9007199254740993", "9007199254740993.0", "333333333.33333329", "5e-324", "1e21",
	`{"b":1,"a":[2,{"d":null,"c":true}]}`, `{"a":1,"a":2}`, `{"\ufb33":1,"\ud83d\ude00":2}`, `"\ud800"`, "\"\xff\"", `"\u0061\/\n"`,
	"[[[[]]]]", strings.Repeat("[", 65) + strings.Repeat("]", 65), "1 2", "", `{"a":`, " { } ",
}

// FuzzCanonical: a value that is accepted has the same form as in the oracle. The form
// of the form is the form itself, the order of members does not matter, and Digest and
// findJSONError agree.
func FuzzCanonical(f *testing.F) {
	for _, s := range jsonSeeds {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		before := bytes.Clone(data)
		form, err := Canonical(data)
		if !bytes.Equal(data, before) {
			t.Fatalf("Canonical has changed its input %q", before)
		}

		if slow := findJSONError("JSON", data, true); (slow == nil) != (err == nil) {
			t.Fatalf("%q: Canonical = %v, findJSONError = %v; want both or neither to refuse it", data, err, slow)
		}
		if err != nil {
			if err.Code != CodeInvalidRequest || err.Detail == "" || form != nil {
				t.Fatalf("Canonical(%q) = %q, %v; want no form, and invalid_request with a detail", data, form, err)
			}
			return
		}

		if want := oracleCanonicalJSON(t, data); string(form) != want {
			t.Fatalf("Canonical(%q) = %s, want %s as from the oracle", data, form, want)
		}
		if again, err := Canonical(form); err != nil || !bytes.Equal(again, form) {
			t.Fatalf("%q: the form %s is not its own form: %s, %v", data, form, again, err)
		}
		reordered := reverseObjectMembers(t, data)
		if other, err := Canonical(reordered); err != nil || !bytes.Equal(other, form) {
			t.Fatalf("%q and its reordering %q have different canonical forms: %s and %s, %v",
				data, reordered, form, other, err)
		}
	})
}

// reverseObjectMembers returns v with the members of every object in reverse order.
func reverseObjectMembers(t *testing.T, v jsontext.Value) jsontext.Value {
	t.Helper()
	dec := jsontext.NewDecoder(bytes.NewReader(v))
	var read func() []byte
	read = func() []byte {
		switch dec.PeekKind() {
		case '{', '[':
			open, err := dec.ReadToken()
			if err != nil {
				t.Fatal(err)
			}
			object := open.Kind() == '{'
			var parts [][]byte
			for k := dec.PeekKind(); k != '}' && k != ']'; k = dec.PeekKind() {
				part := read()
				if object {
					part = append(append(part, ':'), read()...)
				}
				parts = append(parts, part)
			}
			if _, err := dec.ReadToken(); err != nil {
				t.Fatal(err)
			}

			if !object {
				return append(append([]byte{'['}, bytes.Join(parts, []byte{','})...), ']')
			}
			for i, j := 0, len(parts)-1; i < j; i, j = i+1, j-1 {
				parts[i], parts[j] = parts[j], parts[i]
			}
			return append(append([]byte{'{'}, bytes.Join(parts, []byte{','})...), '}')
		}

		raw, err := dec.ReadValue()
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Clone(raw)
	}
	return read()
}
