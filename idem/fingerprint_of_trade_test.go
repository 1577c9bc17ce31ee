package idem

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
)

func newTrade(exchange, symbol, action, quantity, mode string) *Fingerprint {
	return &Fingerprint{Kind: "trade", Exchange: exchange, Symbol: symbol, Action: action, Quantity: jsontext.Value(quantity), Mode: mode}
}

// hashedTradeForm computes the middle part as the documentation describes it.
func hashedTradeForm(list, mode string) string {
	sum := sha256.Sum256([]byte(list))
	return "trade:h:" + hex.EncodeToString(sum[:]) + ":" + mode
}

func TestFingerprintFormIsNormalizedOrHashed(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("S", 300)
	for _, tt := range []struct {
		name string
		f    *Fingerprint
		want string
	}{
		{"plain", newTrade("binance", "BTCUSDT", "buy", "0.5", "live"), "trade:binance:BTCUSDT:BUY:0.5:live"},
		{"test mode", newTrade("binance", "BTCUSDT", "buy", "0.5", "test"), "trade:binance:BTCUSDT:BUY:0.5:test"},
		{"action any case", newTrade("binance", "BTCUSDT", "cLosE_long", "1", "live"), "trade:binance:BTCUSDT:CLOSE_LONG:1:live"},
		{"others keep their case", newTrade("Binance", "btcusdt", "BUY", "1", "live"), "trade:Binance:btcusdt:BUY:1:live"},
		{"number 1.50", newTrade("b", "s", "BUY", "1.50", "live"), "trade:b:s:BUY:1.5:live"},
		{"number 15e-1", newTrade("b", "s", "BUY", " 15e-1 ", "live"), "trade:b:s:BUY:1.5:live"},
		{"number -0", newTrade("b", "s", "BUY", "-0", "live"), "trade:b:s:BUY:0:live"},
		{"number below 0", newTrade("b", "s", "BUY", "-2", "live"), "trade:b:s:BUY:-2:live"},
		{"number 1e-7", newTrade("b", "s", "BUY", "0.0000001", "live"), "trade:b:s:BUY:1e-7:live"},
		{"large integer, digit for digit", newTrade("b", "s", "BUY", "9007199254740993", "live"), "trade:b:s:BUY:9007199254740993:live"},
		{"string as it is", newTrade("b", "s", "BUY", `"1.50"`, "live"), "trade:b:s:BUY:1.50:live"},
		{"string with escapes", newTrade("b", "s", "BUY", `"\u0031.5"`, "live"), "trade:b:s:BUY:1.5:live"},
		{"slash", newTrade("b", "BTC/USD", "buy", "1", "live"), hashedTradeForm(`["b","BTC/USD","BUY","1"]`, "live")},
		{"slash, test", newTrade("b", "BTC/USD", "buy", "1", "test"), hashedTradeForm(`["b","BTC/USD","BUY","1"]`, "test")},
		{"colon", newTrade("b:c", "s", "BUY", "1", "live"), hashedTradeForm(`["b:c","s","BUY","1"]`, "live")},
		{"quote", newTrade(`b"`, "s", "BUY", "1", "live"), hashedTradeForm(`["b\"","s","BUY","1"]`, "live")},
		{"exponent with a plus", newTrade("b", "s", "BUY", "1e21", "live"), hashedTradeForm(`["b","s","BUY","1e+21"]`, "live")},
		{"quantity in words", newTrade("b", "s", "BUY", `"10 %"`, "live"), hashedTradeForm(`["b","s","BUY","10 %"]`, "live")},
		{"letters beyond ASCII", newTrade("börse", "s", "kaufen", "1", "live"), hashedTradeForm(`["börse","s","KAUFEN","1"]`, "live")},
		{"only ASCII is upper-cased", newTrade("b", "s", "prüfen", "1", "live"), hashedTradeForm(`["b","s","PRüFEN","1"]`, "live")},
		{"long", newTrade("b", long, "BUY", "1", "live"), hashedTradeForm(`["b","`+long+`","BUY","1"]`, "live")},
	} {
		got, err := tt.f.Form()
		if err != nil || got != tt.want {
			t.Errorf("%s: %s, %v; want %s", tt.name, got, err, tt.want)
		}
		assertErrorCode(t, tt.name+" as a key", CheckKey(got+":"+strconv.FormatInt(math.MaxInt64/60_000_000, 10)), "")
	}
}

func TestFingerprintLengthAllowsForTheMinute(t *testing.T) {
	t.Parallel()
	minute := ":" + strconv.FormatInt(math.MaxInt64/60_000_000, 10) // the last minute of log time
	fixed := len("trade:b::BUY:1:live")
	for n := range 300 {
		symbol := strings.Repeat("s", n+1)
		form, err := newTrade("b", symbol, "BUY", "1", "live").Form()
		if err != nil {
			t.Fatal(err)
		}
		assertErrorCode(t, form, CheckKey(form+minute), "")
		if plain := fixed+len(symbol) <= MaxFormLength; plain != strings.Contains(form, symbol+":") {
			t.Errorf("symbol of %d characters: form = %s; want it unhashed: %v", n+1, form, plain)
		}
	}
}

func TestDifferentTradesHaveDifferentFingerprints(t *testing.T) {
	t.Parallel()
	seen := map[string]int{}
	for i, f := range []*Fingerprint{
		newTrade("b", "s", "BUY", "1", "live"),
		newTrade("b", "s", "BUY", "1", "test"),
		newTrade("b", "s", "SELL", "1", "live"),
		newTrade("b", "s", "BUY", "2", "live"),
		newTrade("b", "s", "BUY", `"1.0"`, "live"),
		newTrade("s", "b", "BUY", "1", "live"),
		newTrade("b", "s:BUY", "1", `"x"`, "live"),
		newTrade("b:s", "BUY", "1", `"x"`, "live"),
		newTrade("b/", "s", "BUY", "1", "live"),
		newTrade("b", "/s", "BUY", "1", "live"),
		newTrade("b/", "s", "BUY", "1", "test"),
		newTrade("b", "s", "BUY", "9007199254740992", "live"),
		newTrade("b", "s", "BUY", "9007199254740993", "live"),
		newTrade("b", "é", "BUY", "1", "live"),
		newTrade("b", "e\u0301", "BUY", "1", "live"),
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
	otherKind := newTrade("b", "s", "BUY", "1", "live")
	otherKind.Kind = "transfer"
	noKind := newTrade("b", "s", "BUY", "1", "live")
	noKind.Kind = ""

	for member, list := range map[string][]*Fingerprint{
		"fingerprint is missing": {nil},
		"fingerprint.kind":       {otherKind, noKind, {}},
		"fingerprint.exchange":   {newTrade("", "s", "BUY", "1", "live"), newTrade("  ", "s", "BUY", "1", "live"), newTrade("\xff", "s", "BUY", "1", "live")},
		"fingerprint.symbol":     {newTrade("b", "", "BUY", "1", "live"), newTrade("b", "\t", "BUY", "1", "live"), newTrade("b", "\xed\xa0\x80", "BUY", "1", "live")},
		"fingerprint.action":     {newTrade("b", "s", "", "1", "live"), newTrade("b", "s", " ", "1", "live")},
		"fingerprint.quantity": {
			newTrade("b", "s", "BUY", "", "live"), newTrade("b", "s", "BUY", "null", "live"), newTrade("b", "s", "BUY", `""`, "live"),
			newTrade("b", "s", "BUY", `" "`, "live"), newTrade("b", "s", "BUY", "true", "live"), newTrade("b", "s", "BUY", "[1]", "live"),
			newTrade("b", "s", "BUY", "{}", "live"), newTrade("b", "s", "BUY", "1e400", "live"), newTrade("b", "s", "BUY", "9007199254740993.0", "live"),
			newTrade("b", "s", "BUY", `"\ud800"`, "live"), newTrade("b", "s", "BUY", "1 2", "live"), newTrade("b", "s", "BUY", "one", "live"),
		},
		"fingerprint.mode": {
			newTrade("b", "s", "BUY", "1", ""), newTrade("b", "s", "BUY", "1", "LIVE"), newTrade("b", "s", "BUY", "1", "live "),
			newTrade("b", "s", "BUY", "1", "paper"), newTrade("b/", "s", "BUY", "1", "paper"),
		},
	} {
		for _, f := range list {
			form, err := f.Form()
			assertErrorCode(t, member, err, CodeInvalidRequest, member)
			if form != "" {
				t.Errorf("%s: Form = %q beside an error, want it empty", member, form)
			}
		}
	}
}
