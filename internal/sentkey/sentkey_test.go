package sentkey

import (
	"slices"
	"testing"

	"github.com/onced/onced/idem"
)

func TestSentKeyIsImportedUnderTheNamesThatLookupsUse(t *testing.T) {
	const trade = "trade:nyse:IBM:BUY:1.5:live:29000000"
	own, _ := (&idem.Fingerprint{Kind: "trade", Exchange: "nyse", Symbol: "IBM", Action: "buy", Quantity: []byte("1.50"), Mode: "live", Caller: "7"}).Form()
	for k, want := range map[Key][]string{
		{Sent: "order-0001"}:              {"order-0001"},
		{Sent: "123", Mode: "test"}:       {"123:test"},
		{Sent: "a+b/c=="}:                 {"sent:d813efefe51eb389783d76d509cebd4d4fdcf4d452612733bf170fb154b0e342"},
		{Sent: "12345", Caller: "user-7"}: {"caller:c0e6cfba857d79c6fe9230efdf1fd75ac3e8a5623969788d81712a3bd82e721f"},
		{Sent: `"order-0001"`}:            {"order-0001", idem.StoredKey(`"order-0001"`, "")},
		{Sent: `"a,\"b"`, Caller: "7"}:    {idem.StoredKey(`a,"b`, "7"), idem.StoredKey(`"a,\"b"`, "7")},
		{Sent: `"open`}:                   {idem.StoredKey(`"open`, "")},
		{Sent: trade}:                     {trade, idem.StoredKey(trade, "")},
		{Sent: trade, Caller: "7"}:        {own + ":29000000", idem.StoredKey(trade, "7")},
	} {
		if got := k.NamesToImport(); !slices.Equal(got, want) {
			t.Errorf("NamesToImport of %v = %v, want %v", k, got, want)
		}
		if k.Mode = ""; !slices.Contains(k.NamesToSearch(), want[0]) {
			t.Errorf("NamesToSearch of %v lacks the imported name %s", k, want[0])
		}
	}
}
