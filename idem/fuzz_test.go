package idem

import (
	"bytes"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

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

		if want := oracleCanonical(t, data); string(form) != want {
			t.Fatalf("Canonical(%q) = %s, want %s as from the oracle", data, form, want)
		}
		if again, err := Canonical(form); err != nil || !bytes.Equal(again, form) {
			t.Fatalf("%q: the form %s is not its own form: %s, %v", data, form, again, err)
		}
		reordered := reverseObjectMembers(t, data)
		if other, err := Canonical(reordered); err != nil || !bytes.Equal(other, form) {
			t.Fatalf("%q and its reordering %q have different canonical forms: %s and %s, %v", data, reordered, form, other, err)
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

// FuzzHeaderKey: the result is a valid key and is what the header contains. The plain
// and the quoted form are the same key. Two lines are never accepted.
func FuzzHeaderKey(f *testing.F) {
	for _, s := range []string{
		"order-0001", `"order-0001"`, ` "order-0001" `, "", `""`, `"`, `"order\"0001"`, `"order\\0001"`, "a,b", `"order-0001", "b"`,
		`"order-0001";v=1`, strings.Repeat("k", 257), "order\xff0001", "key with spaces", "ключ-0001",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, line string) {
		key, present, err := HeaderKey([]string{line})
		if !present {
			t.Fatalf("HeaderKey reports the line %q as absent", line)
		}
		if err != nil {
			if key != "" || (err.Code != CodeKeyInvalid && err.Code != CodeKeyMissing) {
				t.Fatalf("HeaderKey(%q) = %q, %v; want no key, and key_invalid or key_missing", line, key, err)
			}
			if s := strings.Trim(line, " \t"); CheckKey(s) == nil {
				t.Fatalf("%q is a key and was refused: %v", s, err)
			}
			return
		}

		if bad := CheckKey(key); bad != nil {
			t.Fatalf("HeaderKey(%q) returns the invalid key %q: %v", line, key, bad)
		}
		if s := strings.Trim(line, " \t"); s != key && s != `"`+key+`"` {
			t.Fatalf("%q gives another key: %q", line, key)
		}
		for _, same := range []string{key, `"` + key + `"`, "\t" + key + " "} {
			if got, _, err := HeaderKey([]string{same}); got != key || err != nil {
				t.Fatalf("%q: %q, %v; want %q", same, got, err, key)
			}
		}

		if _, _, err := HeaderKey([]string{line, line}); err == nil || err.Code != CodeKeyInvalid {
			t.Fatalf("HeaderKey with two lines %q = %v, want key_invalid", line, err)
		}
	})
}

// FuzzRedact: no secret remains, nothing else is lost, and redacting again changes
// nothing.
func FuzzRedact(f *testing.F) {
	for _, s := range jsonSeeds {
		f.Add([]byte(s))
	}
	for _, s := range []string{stellarSeed, awsKey, githubToken, stripeKey, jwt, pemKey} {
		quoted, _ := jsontext.AppendQuote(nil, "x "+s+" y")
		f.Add([]byte(`{"a":[` + string(quoted) + `],"Api-Key" : {"b":1} }`))
		f.Add([]byte(quoted))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		before := bytes.Clone(data)
		out, pointers, err := Redact(data)
		if !bytes.Equal(data, before) {
			t.Fatalf("Redact has changed its input %q", before)
		}
		if bad := findJSONError("response", data, false); (bad == nil) != (err == nil) {
			t.Fatalf("%q: Redact = %v, findJSONError = %v; want both or neither to refuse it", data, err, bad)
		}
		if err != nil {
			return
		}

		checkRedacted(t, data, out, pointers)
		again, same, err := Redact(out)
		if err != nil || !bytes.Equal(again, out) {
			t.Fatalf("redacting %q again = %q, %v; want it unchanged", out, again, err)
		}
		if len(same) > len(pointers) {
			t.Fatalf("a second redaction finds more secrets: first %q, then %q", pointers, same)
		}
	})
}
