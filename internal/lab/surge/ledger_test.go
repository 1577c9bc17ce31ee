package surge

import "testing"

func TestJudgeCountsDoubleLostAndUnsettledKeys(t *testing.T) {
	first, second := responseForCallID(1), responseForCallID(2)
	for name, c := range map[string]struct {
		runs                    int64
		received                []string
		status                  string
		double, lost, unsettled int
	}{
		"once":                     {runs: 1, received: []string{first, first}, status: "committed"},
		"recorded, no response":    {runs: 1, status: "committed"},
		"abandoned":                {status: "released"},
		"twice":                    {runs: 2, received: []string{second}, status: "committed", double: 1},
		"the record is gone":       {runs: 1, received: []string{first}, lost: 1},
		"ran, and was abandoned":   {runs: 1, status: "released", lost: 1},
		"committed without a run":  {status: "committed", lost: 1},
		"a response without a run": {received: []string{first}, lost: 1},
		"another call's response":  {runs: 1, received: []string{second, first}, status: "committed", lost: 1},
		"an empty response":        {runs: 1, received: []string{""}, status: "committed", lost: 1},
		"an unused claim":          {status: "pending", unsettled: 1},
		"an outcome not recorded":  {runs: 1, status: "uncertain", unsettled: 1},
	} {
		var l Ledger
		for id := range c.runs {
			l.RecordRun("key", id+1)
		}
		for _, response := range c.received {
			l.recordResponse("key", response)
		}
		statuses := map[string]string{}
		if c.status != "" {
			statuses["key"] = c.status
		}

		v := l.Judge(statuses)
		if v.Double != c.double || v.Lost != c.lost || v.Unsettled != c.unsettled || (v.Err() != nil) != (c.double+c.lost > 0) {
			t.Errorf("%s: Judge = %+v, want %d double, %d lost and %d unsettled, and an error if double or lost",
				name, v, c.double, c.lost, c.unsettled)
		}
		if (v.NoOutcome == 1) != (name == "an outcome not recorded") {
			t.Errorf("%s: NoOutcome = %d, want 1 only for a key that ran and is unsettled", name, v.NoOutcome)
		}
	}
}
