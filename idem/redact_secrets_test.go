package idem

import (
	"bytes"
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Values that look like secrets. They are assembled here so that secret scanners do not
// report this file. None was ever valid.
var (
	stellarSeed = "S" + "BCDEFGHIJKLMNOPQRSTUVWXYZ234567ABCDEFGHIJKLMNOPQRSTUVWX"
	awsKey      = "AKIA" + "IOSFODNN7EXAMPLE"
	githubToken = "ghp" + "_" + strings.Repeat("a1B2", 9)
	stripeKey   = "sk" + "_live_" + "4eC39HqLyjWDarjtT1zdp7dc"
	jwt         = "eyJ" + "hbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2lnbmF0dXJl-_0"
	pemKey      = "-----BEGIN " + "RSA PRIVATE KEY-----\nMIIB\n-----END RSA PRIVATE KEY-----\n"
)

// secretValuePattern describes the secret shapes in the documentation with regular
// expressions.
var secretValuePattern = regexp.MustCompile(strings.Join([]string{
	`-----BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)?-----`,
	`(^|[^A-Za-z0-9])eyJ[A-Za-z0-9_-]*\.[A-Za-z0-9_-]+\.`,
	`(^|[^A-Za-z0-9])AKIA[A-Z0-9]{16}([^A-Za-z0-9]|$)`,
	`(^|[^A-Za-z0-9])gh[a-z]_[A-Za-z0-9]{16}`,
	`(^|[^A-Za-z0-9])sk_(live|test)_[A-Za-z0-9]`,
	`(^|[^A-Za-z0-9])S[A-Z2-7]{55}([^A-Za-z0-9]|$)`,
}, "|"))

// secretNamePattern is the list of names in the documentation.
var secretNamePattern = regexp.MustCompile(`^(password|passwd|secret|clientsecret|apikey|accesstoken|refreshtoken|privatekey|authorization|cookie|mnemonic|seed)$`)

func normalizeFieldName(s string) string {
	lower := func(r rune) rune {
		switch {
		case r == '_' || r == '-':
			return -1
		case r >= 'A' && r <= 'Z':
			return r + 'a' - 'A'
		}
		return r
	}
	return strings.Map(lower, s)
}

func TestRedactReplacesSecretsAndListsTheirPointers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, in, out string
		pointers      []string
	}{
		{"a secret member", `{"id":1,"password":"hunter2"}`, `{"id":1,"password":"[REDACTED]"}`, []string{"/password"}},
		{
			"whatever its value", `{"seed":[1,{"a":"b"}],"secret":{"x":1},"cookie":0,"api_key":1.50,"mnemonic":true,"passwd":" "}`,
			`{"seed":"[REDACTED]","secret":"[REDACTED]","cookie":"[REDACTED]","api_key":"[REDACTED]","mnemonic":"[REDACTED]","passwd":"[REDACTED]"}`,
			[]string{"/seed", "/secret", "/cookie", "/api_key", "/mnemonic", "/passwd"},
		},
		{"no value", `{"cookie": null,"passwd":"","seed":1}`, `{"cookie": null,"passwd":"","seed":"[REDACTED]"}`, []string{"/seed"}},
		{"a name written with escapes", `{"p\u0061ssword":"x"}`, `{"p\u0061ssword":"[REDACTED]"}`, []string{"/password"}},
		{
			"in document order, any depth", `[{"b":{"token":"` + jwt + `","a":0}},"x",{"Secret":1}]`,
			`[{"b":{"token":"[REDACTED]","a":0}},"x",{"Secret":"[REDACTED]"}]`,
			[]string{"/0/b/token", "/2/Secret"},
		},
		{"nothing inside a redacted value", `{"secret":{"password":"` + awsKey + `"},"z":1}`, `{"secret":"[REDACTED]","z":1}`, []string{"/secret"}},
		{"a pointer is escaped", `{"a/b~c":{"Api-Key":1}}`, `{"a/b~c":{"Api-Key":"[REDACTED]"}}`, []string{"/a~1b~0c/Api-Key"}},
		{"the whole response", ` "` + stripeKey + `" `, ` "[REDACTED]" `, []string{""}},
		{"inside a sentence", `{"log":"used ` + awsKey + `, then stopped"}`, `{"log":"[REDACTED]"}`, []string{"/log"}},
		{"written with escapes", `["\u0041KIA` + awsKey[4:] + `"]`, `["[REDACTED]"]`, []string{"/0"}},
		{"with line breaks", `{"pem":"` + strings.ReplaceAll(pemKey, "\n", `\n`) + `"}`, `{"pem":"[REDACTED]"}`, []string{"/pem"}},
		{
			"everything else byte for byte", "{ \"n\" : [1.50,1E2,-0,9007199254740993,1e400] ,\n\t\"t\":\"\\u00e9\\/\", \"password\" :\t{ } , \"a\":1}",
			"{ \"n\" : [1.50,1E2,-0,9007199254740993,1e400] ,\n\t\"t\":\"\\u00e9\\/\", \"password\" :\t\"[REDACTED]\" , \"a\":1}",
			[]string{"/password"},
		},
		{"what was redacted stays so", `{"password":"[REDACTED]"}`, `{"password":"[REDACTED]"}`, []string{"/password"}},
	} {
		in := jsontext.Value(tt.in)
		out, pointers, err := Redact(in)
		if err != nil || string(out) != tt.out || !slices.Equal(pointers, tt.pointers) {
			t.Errorf("%s:\n got %s %q %v\nwant %s %q", tt.name, out, pointers, err, tt.out, tt.pointers)
		}
		if string(in) != tt.in {
			t.Errorf("%s: the input was changed", tt.name)
		}
	}
}

func TestRedactRecognizesSecretFieldNames(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"password", "Password", "PASSWORD", "pass_word", "PASS-WORD", "passwd", "secret", "client_secret", "clientSecret", "Client-Secret",
		"api_key", "apiKey", "API-KEY", "apikey", "_api__key_", "access_token", "accessToken", "refresh_token", "refreshToken", "private_key",
		"privateKey", "Authorization", "Cookie", "mnemonic", "Seed",
	} {
		if _, pointers, err := Redact(jsontext.Value(`{"` + name + `":1}`)); err != nil || len(pointers) != 1 {
			t.Errorf("the secret field %s is not redacted: error = %v", name, err)
		}
	}
	for _, name := range []string{
		"", "_", "passwords", "my_password", "password1", "pass word", "passw\u00f6rd", "secrets", "secret_name", "client", "token", "key", "api",
		"api.key", "accesstokens", "tokenid", "authorization_url", "cookies", "seeds", "seedling", "pa\u017fsword", "\u212bey", "set-cookie",
		strings.Repeat("password", 20),
	} {
		if out, pointers, err := Redact(jsontext.Value(`{"` + name + `":1}`)); err != nil || pointers != nil {
			t.Errorf("ordinary field %q: Redact = %s, %v; want it unchanged", name, out, err)
		}
	}
}

func TestRedactRecognizesSecretValuePatterns(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		stellarSeed, awsKey, githubToken, stripeKey, "sk" + "_test_" + "a", jwt, strings.TrimSuffix(jwt, "c2lnbmF0dXJl-_0"), pemKey,
		githubToken[:20], "gho" + githubToken[3:], "ghu" + githubToken[3:], "ghs" + githubToken[3:], "ghr" + githubToken[3:],
		"-----BEGIN " + "PRIVATE KEY-----", "-----BEGIN " + "EC PRIVATE KEY-----", "-----BEGIN " + "OPENSSH PRIVATE KEY-----",
		"-----BEGIN " + "ENCRYPTED PRIVATE KEY-----", "-----BEGIN " + "PGP PRIVATE KEY BLOCK-----", "----------BEGIN " + "PRIVATE KEY-----",
	} {
		for _, around := range [][2]string{
			{"", ""}, {" ", " "}, {"Bearer ", ""}, {"key=", "&x=1"}, {"(", ")"}, {"é", "é"}, {"_", ""}, {"S", " "}, {"a.", "."},
		} {
			s := around[0] + text + around[1]
			if around[0] == "S" && !strings.HasPrefix(text, "-") {
				continue // directly after a letter, so it is not a secret
			}
			if !secretValuePattern.MatchString(s) {
				t.Errorf("the oracle finds no secret in %q", s)
			}
			quoted, _ := jsontext.AppendQuote(nil, s)
			out, pointers, err := Redact(quoted)
			if err != nil || string(out) != Redacted || len(pointers) != 1 {
				t.Errorf("secret %q: Redact = %s, %v; want it redacted, with one pointer", s, out, err)
			}
		}
	}
}

// TestRedactLosesNoOrdinaryText checks the last row of fsm/DESIGN.md, "Why these rules":
// text that only starts with S or M must not be redacted.
func TestRedactLosesNoOrdinaryText(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"", "S", "M", "Settled", "Market order filled", "SELL", "MARKET", "SBUX", "Some text that starts with S and is longer than fifty-six characters",
		"SOMETHING THAT IS WRITTEN IN CAPITALS AND GOES ON FOR QUITE A WHILE, REALLY",
		stellarSeed[:55], stellarSeed + "A", "A" + stellarSeed, stellarSeed + "8", strings.ToLower(stellarSeed), strings.Replace(stellarSeed, "A", "1", 1),
		"G" + stellarSeed[1:], "M" + stellarSeed[1:], // Stellar addresses are public
		"SHA256", strings.Repeat("S", 64), "S" + strings.Repeat("2345ABCD", 8),
		awsKey[:19], awsKey + "A", awsKey + "a", "x" + awsKey, strings.ToLower(awsKey), "AKIA", "AKIATHAT",
		githubToken[:19], "gh_" + githubToken[4:], "ghx", "ghi_jklmnop", "weigh" + githubToken[2:], "ghs_installation_id_of_the_app",
		"sk" + "_live_", "sk" + "_live_...", "task" + "_live_1", "pk" + "_live_4eC39HqLyjWDarjtT1zdp7dc", "sk_liver",
		"eyJ", "eyJhbGciOiJIUzI1NiJ9", "eyJhbGciOiJIUzI1NiJ9.", "eyJhbGciOiJIUzI1NiJ9..", "heyJude.is.a.song", "eye.ball.s", "version 1.2.3",
		"-----BEGIN CERTIFICATE-----", "-----BEGIN PUBLIC KEY-----", "BEGIN PRIVATE KEY", "-----BEGIN RSA PRIVATE KEY", "---- PRIVATE KEY-----",
		"the password is in the vault", "secret", "Bearer", "550e8400-e29b-41d4-a716-446655440000", strings.Repeat("-", 100),
	} {
		if secretValuePattern.MatchString(text) {
			t.Errorf("the oracle takes the ordinary text %q for a secret", text)
		}
		quoted, _ := jsontext.AppendQuote(nil, text)
		in := jsontext.Value(`{"text":` + string(quoted) + `}`)
		out, pointers, err := Redact(in)
		if err != nil || !bytes.Equal(out, in) || pointers != nil {
			t.Errorf("ordinary text %q: Redact = %s, %q, %v; want it unchanged", text, out, pointers, err)
		}
	}

	// Names are never changed, even if they look like secrets.
	in := jsontext.Value(`{"` + awsKey + `":1}`)
	if out, pointers, err := Redact(in); err != nil || !bytes.Equal(out, in) || pointers != nil {
		t.Errorf("a name was changed: %s %q %v", out, pointers, err)
	}
}

func TestRedactRefusesInvalidJSON(t *testing.T) {
	t.Parallel()
	nest := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for in, part := range map[string]string{
		"":                             "empty",
		"{":                            "too early",
		`{"password":`:                 "too early",
		`{"password":}`:                "well-formed",
		"1 2":                          "after its end",
		`"a" "b"`:                      "after its end",
		`{} x`:                         "after its end",
		`{"password":1,"password":2}`:  "/password more than once",
		`["\ud800"]`:                   "/0",
		"[\"\xff\"]":                   "UTF-8",
		`{"password":"\ud800"}`:        "/password",
		nest(65):                       "deeper than 64",
		`{"secret":` + nest(64) + `}`:  "deeper than 64",
		`[{"secret":` + nest(63) + `}`: "deeper than 64",
	} {
		out, pointers, err := Redact(jsontext.Value(in))
		assertErrorCodeAndDetail(t, truncateForError(in), err, CodeInvalidRequest, "response", part)
		if out != nil || pointers != nil {
			t.Errorf("%s: Redact returns a result beside an error, want none", truncateForError(in))
		}
	}

	for _, in := range []string{nest(64), `{"secret":` + nest(63) + `}`} {
		if _, _, err := Redact(jsontext.Value(in)); err != nil {
			t.Errorf("Redact(%s) = %v, want it accepted", in, err)
		}
	}
}

// assertExactlySecretsRedacted checks the guarantees of Redact with the standard library's decoder and
// the regular expressions.
func assertExactlySecretsRedacted(t *testing.T, in, out jsontext.Value, pointers []string) {
	t.Helper()
	if len(pointers) == 0 && !bytes.Equal(in, out) {
		t.Fatalf("nothing was redacted and %q became %q", in, out)
	}

	var before, after any
	if err := stdjson.Unmarshal(in, &before); err != nil {
		return // the standard library cannot read it (1e400)
	}
	if err := stdjson.Unmarshal(out, &after); err != nil {
		t.Fatalf("%q became %q: %v", in, out, err)
	}

	redacted := 0
	var walk func(before, after any, name string, named bool)
	walk = func(before, after any, name string, named bool) {
		text, isText := before.(string)
		if named && before != nil && before != "" && secretNamePattern.MatchString(normalizeFieldName(name)) ||
			isText && secretValuePattern.MatchString(text) {
			redacted++
			if after != "[REDACTED]" {
				t.Fatalf("%q: %v survives in %q", in, before, out)
			}
			return
		}

		switch before := before.(type) {
		case map[string]any:
			object, _ := after.(map[string]any)
			if len(object) != len(before) {
				t.Fatalf("Redact has changed the size of an object: %q became %q", in, out)
			}
			for name, v := range before {
				walk(v, object[name], name, true)
			}
		case []any:
			list, _ := after.([]any)
			if len(list) != len(before) {
				t.Fatalf("Redact has changed the length of an array: %q became %q", in, out)
			}
			for i, v := range before {
				walk(v, list[i], "", false)
			}
		default:
			if before != after {
				t.Fatalf("%q became %q: %v is lost", in, out, before)
			}
		}
	}

	walk(before, after, "", false)
	if cut := slices.Contains(pointers, ""); redacted < len(pointers) || redacted > len(pointers) && !cut {
		t.Fatalf("%q has %d values to redact, and got %d pointers %q; want one for each, or a list marked as cut",
			in, redacted, len(pointers), pointers)
	}
}

// The list of pointers has limits. The redaction has none.
func TestRedactCapsItsPointerListButRedactsEverySecret(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, secrets, listed int }{
		{1, MaxRedactedPointers, MaxRedactedPointers},
		{1, MaxRedactedPointers + 1, MaxRedactedPointers},
		{2000, 10_000, 2},
		{50_000, 24_000, 0},
	} {
		name := strings.Repeat("x", c.name)
		in := `{"` + name + `":[` + strings.Repeat(`{"seed":1},`, c.secrets-1) + `"` + stripeKey + `"]}`
		out, pointers, err := Redact(jsontext.Value(in))
		if want := `{"` + name + `":[` + strings.Repeat(`{"seed":`+Redacted+`},`, c.secrets-1) + Redacted + `]}`; err != nil || string(out) != want {
			t.Fatalf("%+v: not every secret is redacted: %v", c, err)
		}
		rest := []string{""}[:min(1, c.secrets-c.listed)]
		if len(pointers) < c.listed || slices.Contains(pointers[:c.listed], "") ||
			!slices.Equal(pointers[c.listed:], rest) {
			t.Errorf("%+v: %d pointers: %.20q; want %d, followed by %q",
				c, len(pointers), pointers[:min(len(pointers), 200)], c.listed, rest)
		}
	}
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

		assertExactlySecretsRedacted(t, data, out, pointers)
		again, same, err := Redact(out)
		if err != nil || !bytes.Equal(again, out) {
			t.Fatalf("redacting %q again = %q, %v; want it unchanged", out, again, err)
		}
		if len(same) > len(pointers) {
			t.Fatalf("a second redaction finds more secrets: first %q, then %q", pointers, same)
		}
	})
}
