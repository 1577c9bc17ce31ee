package chaos

import (
	"strings"
	"testing"
)

func TestRestoreCheckFindsLostOrChangedOutcomes(t *testing.T) {
	t.Parallel()
	const plain, uuid = "order-1", "019b6000-0000-7000-8000-000000000000"
	fill := Fill{ID: 1, NS: "orders", Key: plain, Attempt: "first"}
	op := func(key, says string, index uint64, record *SeenRecord) []*Op {
		return []*Op{{NS: "orders", Key: key, Kind: Reserve, Fate: FateKnown, Answer: &Answer{Says: says, Status: 200, Index: index, Record: record}}}
	}
	paid := &SeenRecord{Status: "committed", Response: responseForFill(fill)}
	declined := &SeenRecord{Status: "failed", ErrorCode: "refused"}

	for name, c := range map[string]struct {
		before, after []*Op
		fills         []Fill
		wrong         string
	}{
		"a fill is replayed":              {nil, op(plain, "replayed", 0, paid), []Fill{fill}, ""},
		"a fill is unknown":               {nil, op(plain, "held", 0, nil), []Fill{fill}, "had the outcome"},
		"a fill has lost its response":    {nil, op(plain, "replayed", 0, &SeenRecord{Status: "committed"}), []Fill{fill}, "had the outcome"},
		"a commit without a fill":         {nil, op(plain, "replayed", 0, paid), nil, "book disagrees"},
		"a restored failure has changed":  {op(plain, "failed", 100, declined), op(plain, "replayed", 0, &SeenRecord{Status: "failed"}), nil, "had the outcome"},
		"a later failure may be filled":   {op(plain, "failed", 101, declined), op(plain, "committed", 0, paid), []Fill{fill}, ""},
		"a restored failure was filled":   {op(plain, "failed", 100, declined), op(plain, "committed", 0, paid), []Fill{fill}, "had the outcome"},
		"an old UUIDv7 that never ran":    {nil, op(uuid, "expired", 0, nil), nil, ""},
		"an old UUIDv7 that ran":          {nil, op(uuid, "expired", 0, nil), []Fill{{Key: uuid}}, "had the outcome"},
		"another key is refused for good": {nil, op(plain, "expired", 0, nil), nil, "no outcome"},
	} {
		reasons := strings.Join(checkOutcomesAfterRestore(c.before, c.after, c.fills, 100).Reasons, "\n")
		if (reasons == "") != (c.wrong == "") || !strings.Contains(reasons, c.wrong) {
			t.Errorf("%s: checkOutcomesAfterRestore reports %q, want %q", name, reasons, c.wrong)
		}
	}
}
