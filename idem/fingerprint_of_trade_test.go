package idem

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func tradeFingerprintFromFields(exchange, symbol, action, quantity, mode string) *Fingerprint {
	return &Fingerprint{Kind: "trade", Exchange: exchange, Symbol: symbol, Action: action, Quantity: jsontext.Value(quantity), Mode: mode}
}

// hashedTradeFingerprintText computes the middle part as the documentation describes it.
func hashedTradeFingerprintText(list, mode string) string {
	sum := sha256.Sum256([]byte(list))
	return "trade:h:" + hex.EncodeToString(sum[:]) + ":" + mode
}

func TestFingerprintFormIsNormalizedOrHashed(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("S", 300)
	ofAlice := tradeFingerprintFromFields("b", "s", "buy", "1", "live")
	ofAlice.Caller = "alice"

	for _, tt := range []struct {
		name string
		f    *Fingerprint
		want string
	}{
		{"plain", tradeFingerprintFromFields("binance", "BTCUSDT", "buy", "0.5", "live"), "trade:binance:BTCUSDT:BUY:0.5:live"},
		{"test mode", tradeFingerprintFromFields("binance", "BTCUSDT", "buy", "0.5", "test"), "trade:binance:BTCUSDT:BUY:0.5:test"},
		{"action any case", tradeFingerprintFromFields("binance", "BTCUSDT", "cLosE_long", "1", "live"), "trade:binance:BTCUSDT:CLOSE_LONG:1:live"},
		{"others keep their case", tradeFingerprintFromFields("Binance", "btcusdt", "BUY", "1", "live"), "trade:Binance:btcusdt:BUY:1:live"},
		{"number 1.50", tradeFingerprintFromFields("b", "s", "BUY", "1.50", "live"), "trade:b:s:BUY:1.5:live"},
		{"number 15e-1", tradeFingerprintFromFields("b", "s", "BUY", " 15e-1 ", "live"), "trade:b:s:BUY:1.5:live"},
		{"number -0", tradeFingerprintFromFields("b", "s", "BUY", "-0", "live"), "trade:b:s:BUY:0:live"},
		{"number below 0", tradeFingerprintFromFields("b", "s", "BUY", "-2", "live"), "trade:b:s:BUY:-2:live"},
		{"number 1e-7", tradeFingerprintFromFields("b", "s", "BUY", "0.0000001", "live"), "trade:b:s:BUY:1e-7:live"},
		{
			"large integer, digit for digit", tradeFingerprintFromFields("b", "s", "BUY", "9007199254740993", "live"),
			"trade:b:s:BUY:9007199254740993:live",
		},
		{"string as it is", tradeFingerprintFromFields("b", "s", "BUY", `"1.50"`, "live"), "trade:b:s:BUY:1.50:live"},
		{"string with escapes", tradeFingerprintFromFields("b", "s", "BUY", `"\u0031.5"`, "live"), "trade:b:s:BUY:1.5:live"},
		{
			"slash", tradeFingerprintFromFields("b", "BTC/USD", "buy", "1", "live"),
			hashedTradeFingerprintText(`["b","BTC/USD","BUY","1"]`, "live"),
		},
		{
			"slash, test", tradeFingerprintFromFields("b", "BTC/USD", "buy", "1", "test"),
			hashedTradeFingerprintText(`["b","BTC/USD","BUY","1"]`, "test"),
		},
		{"colon", tradeFingerprintFromFields("b:c", "s", "BUY", "1", "live"), hashedTradeFingerprintText(`["b:c","s","BUY","1"]`, "live")},
		{"quote", tradeFingerprintFromFields(`b"`, "s", "BUY", "1", "live"), hashedTradeFingerprintText(`["b\"","s","BUY","1"]`, "live")},
		{
			"exponent with a plus", tradeFingerprintFromFields("b", "s", "BUY", "1e21", "live"),
			hashedTradeFingerprintText(`["b","s","BUY","1e+21"]`, "live"),
		},
		{
			"quantity in words", tradeFingerprintFromFields("b", "s", "BUY", `"10 %"`, "live"),
			hashedTradeFingerprintText(`["b","s","BUY","10 %"]`, "live"),
		},
		{
			"letters beyond ASCII", tradeFingerprintFromFields("börse", "s", "kaufen", "1", "live"),
			hashedTradeFingerprintText(`["börse","s","KAUFEN","1"]`, "live"),
		},
		{
			"only ASCII is upper-cased", tradeFingerprintFromFields("b", "s", "prüfen", "1", "live"),
			hashedTradeFingerprintText(`["b","s","PRüFEN","1"]`, "live"),
		},
		{"long", tradeFingerprintFromFields("b", long, "BUY", "1", "live"), hashedTradeFingerprintText(`["b","`+long+`","BUY","1"]`, "live")},
		{"243 bytes", tradeFingerprintFromFields("b", long[:224], "BUY", "1", "live"), "trade:b:" + long[:224] + ":BUY:1:live"},
		{
			"244 bytes", tradeFingerprintFromFields("b", long[:225], "BUY", "1", "live"),
			hashedTradeFingerprintText(`["b","`+long[:225]+`","BUY","1"]`, "live"),
		},
		{"with a caller", ofAlice, hashedTradeFingerprintText(`["b","s","BUY","1","alice"]`, "live")},
	} {
		got, err := tt.f.Form()
		if err != nil || got != tt.want {
			t.Errorf("%s: %s, %v; want %s", tt.name, got, err, tt.want)
		}
		assertErrorCodeAndDetail(t, tt.name+" as a key", CheckKey(got+":"+strconv.FormatInt(math.MaxInt64/60_000_000, 10)), "")
	}
}

// A form is the key of a stored record. If it changed, the retry of a trade would run again.
func TestFingerprintFormIsStableForEveryPrintableASCIICharacter(t *testing.T) {
	t.Parallel()
	verbatim := regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	for c := ' '; c <= '~'; c++ {
		text := string(c) + "1" + string(c)
		for i, member := range []string{"exchange", "symbol", "action", "quantity"} {
			v := []string{"b", "s", "buy", "1"}
			v[i] = text
			action := strings.ToUpper(v[2])
			want := fmt.Sprintf("trade:%s:%s:%s:%s:live", v[0], v[1], action, v[3])
			if !verbatim.MatchString(text) {
				want = hashedTradeFingerprintText(fmt.Sprintf("[%q,%q,%q,%q]", v[0], v[1], action, v[3]), "live")
			}

			got, err := tradeFingerprintFromFields(v[0], v[1], v[2], strconv.Quote(v[3]), "live").Form()
			if err != nil || got != want {
				t.Errorf("%s %q: form = %s, %v; want %s", member, text, got, err, want)
			}
		}
	}
}

func TestFingerprintPlusMinuteSuffixFitsTheKeyLengthLimit(t *testing.T) {
	t.Parallel()
	minute := ":" + strconv.FormatInt(math.MaxInt64/60_000_000, 10) // the last minute of log time
	fixed := len("trade:b::BUY:1:live")
	for n := range 300 {
		symbol := strings.Repeat("s", n+1)
		form, err := tradeFingerprintFromFields("b", symbol, "BUY", "1", "live").Form()
		if err != nil {
			t.Fatal(err)
		}
		assertErrorCodeAndDetail(t, form, CheckKey(form+minute), "")
		if plain := fixed+len(symbol) <= MaxFormLength; plain != strings.Contains(form, symbol+":") {
			t.Errorf("symbol of %d characters: form = %s; want it unhashed: %v", n+1, form, plain)
		}
	}
}

func TestDifferentTradesHaveDifferentFingerprints(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for i, f := range []*Fingerprint{
		tradeFingerprintFromFields("b", "s", "BUY", "1", "live"),
		tradeFingerprintFromFields("b", "s", "BUY", "1", "test"),
		tradeFingerprintFromFields("b", "s", "SELL", "1", "live"),
		tradeFingerprintFromFields("b", "s", "BUY", "2", "live"),
		tradeFingerprintFromFields("b", "s", "BUY", `"1.0"`, "live"),
		tradeFingerprintFromFields("s", "b", "BUY", "1", "live"),
		tradeFingerprintFromFields("b", "s:BUY", "1", `"x"`, "live"),
		tradeFingerprintFromFields("b:s", "BUY", "1", `"x"`, "live"),
		tradeFingerprintFromFields("b/", "s", "BUY", "1", "live"),
		tradeFingerprintFromFields("b", "/s", "BUY", "1", "live"),
		tradeFingerprintFromFields("b/", "s", "BUY", "1", "test"),
		tradeFingerprintFromFields("b", "s", "BUY", "9007199254740992", "live"),
		tradeFingerprintFromFields("b", "s", "BUY", "9007199254740993", "live"),
		tradeFingerprintFromFields("b", "é", "BUY", "1", "live"),
		tradeFingerprintFromFields("b", "e\u0301", "BUY", "1", "live"),
	} {
		form, err := f.Form()
		if err != nil {
			t.Errorf("Form of trade %d: %v, want it accepted", i, err)
		}

		if other, taken := seen[form]; taken {
			t.Errorf("the different trades %d and %d share the form %s", i, other, form)
		}
		seen[form] = i
		if !strings.HasSuffix(form, ":"+f.Mode) {
			t.Errorf("%s does not show its mode", form)
		}
	}
}

func TestFingerprintRefusesInvalidFields(t *testing.T) {
	t.Parallel()
	otherKind := tradeFingerprintFromFields("b", "s", "BUY", "1", "live")
	otherKind.Kind = "transfer"
	noKind := tradeFingerprintFromFields("b", "s", "BUY", "1", "live")
	noKind.Kind = ""

	for member, list := range map[string][]*Fingerprint{
		"fingerprint is missing": {nil},
		"fingerprint.kind":       {otherKind, noKind, {}},
		"fingerprint.exchange": {
			tradeFingerprintFromFields("", "s", "BUY", "1", "live"),
			tradeFingerprintFromFields("  ", "s", "BUY", "1", "live"),
			tradeFingerprintFromFields("\xff", "s", "BUY", "1", "live"),
		},
		"fingerprint.symbol": {
			tradeFingerprintFromFields("b", "", "BUY", "1", "live"),
			tradeFingerprintFromFields("b", "\t", "BUY", "1", "live"),
			tradeFingerprintFromFields("b", "\xed\xa0\x80", "BUY", "1", "live"),
		},
		"fingerprint.action": {
			tradeFingerprintFromFields("b", "s", "", "1", "live"),
			tradeFingerprintFromFields("b", "s", " ", "1", "live"),
		},
		"fingerprint.quantity": {
			tradeFingerprintFromFields("b", "s", "BUY", "", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "null", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", `""`, "live"),
			tradeFingerprintFromFields("b", "s", "BUY", `" "`, "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "true", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "[1]", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "{}", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "1e400", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "9007199254740993.0", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", `"\ud800"`, "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "1 2", "live"),
			tradeFingerprintFromFields("b", "s", "BUY", "one", "live"),
		},
		"fingerprint.mode": {
			tradeFingerprintFromFields("b", "s", "BUY", "1", ""),
			tradeFingerprintFromFields("b", "s", "BUY", "1", "LIVE"),
			tradeFingerprintFromFields("b", "s", "BUY", "1", "live "),
			tradeFingerprintFromFields("b", "s", "BUY", "1", "paper"),
			tradeFingerprintFromFields("b/", "s", "BUY", "1", "paper"),
		},
	} {
		for _, f := range list {
			form, err := f.Form()
			assertErrorCodeAndDetail(t, member, err, CodeInvalidRequest, member)
			if form != "" {
				t.Errorf("%s: Form = %q beside an error, want it empty", member, form)
			}
		}
	}
}
