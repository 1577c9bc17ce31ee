package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A search skips through a packed record by itself, so it must follow each change of packRecord.
func TestSearchReadsOperationAndRequestIDFromAPackedRecord(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		r := randomRecord(rt)
		got, want := string(appendSearchableFields(nil, packRecord(nil, r))), "\n"+r.Operation
		if got != want+"\n"+r.CorrelationID && (got != want || r.CorrelationID != "") {
			rt.Fatalf("searchable fields = %q, want the operation and request id of %+v", got, r)
		}
	})
}

// viewWithGivenRecords returns a view whose namespace default has these records.
func viewWithGivenRecords(t testing.TB, records []*Record) *View {
	m := newTestMachine(t).m
	if _, ok := m.Namespace("default"); !ok {
		m.sortedNamespaces.Set(&Namespace{Name: "default"})
	}
	for _, r := range records {
		m.store.engine.Commit([]Change{{appendRecordID([]byte{kindRecord}, "default", r.Key), packRecord(nil, r)}})
	}
	return m.View()
}

// However the pages are cut, together they have each match once, and have looked at each
// record once.
func TestSearchPagesHaveEachMatchOnce(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		word := rapid.StringMatching(`[aAb7.]{1,5}`)
		text := rapid.StringMatching(`[aAb7.]{1,2}`).Draw(rt, "text")
		prefix := rapid.SampledFrom([]string{"", "a", "b7"}).Draw(rt, "prefix")
		keys := rapid.SliceOfDistinct(word, rapid.ID).Draw(rt, "keys")
		slices.Sort(keys)

		var records []*Record
		var want []string
		left := 0
		for _, key := range keys {
			r := &Record{
				Key: key, Operation: word.Draw(rt, "operation"), CorrelationID: word.Draw(rt, "id"),
				Holder: text, SentKey: text, AttemptID: text, ErrorCode: text,
			}
			records = append(records, r)
			if !strings.HasPrefix(key, prefix) {
				continue
			}
			left++
			if strings.Contains(strings.ToLower(r.Key+" "+r.Operation+" "+r.CorrelationID), strings.ToLower(text)) {
				want = append(want, key)
			}
		}

		v := viewWithGivenRecords(t, records)
		var got []string
		for after, more := "", true; more; {
			s := Search{Text: text, Prefix: prefix, Limit: rapid.IntRange(1, 4).Draw(rt, "limit"), MostScanned: rapid.IntRange(1, 9).Draw(rt, "most")}
			after, more = s.In(v, "default", after, Moment{})
			if len(s.Found) > s.Limit || s.Scanned > s.MostScanned || more && s.Scanned == 0 {
				rt.Fatalf("search after one page = %+v, want progress within Limit and MostScanned", s)
			}
			left -= s.Scanned
			for _, r := range s.Found {
				got = append(got, r.Key)
			}
		}

		if !slices.Equal(got, want) || left != 0 {
			rt.Fatalf("found %q, want %q; %d records are not counted", got, want, left)
		}
	})
}

// It is not parallel, because it counts allocations.
func TestSearchCanStopAtAPauseAndAllocatesOnlyForMatches(t *testing.T) {
	records := make([]*Record, 3*pauseAfter)
	for i := range records {
		records[i] = &Record{Key: fmt.Sprintf("order-%06d", i), Operation: "POST /pay", CorrelationID: uuidV7At(t0, i)}
	}
	v := viewWithGivenRecords(t, records)
	pauses := 0
	s := Search{Text: "refund", Limit: 1, MostScanned: len(records), Pause: func() bool { pauses++; return pauses < 2 }}
	if next, more := s.In(v, "default", "", Moment{}); !more || next != records[2*pauseAfter-1].Key {
		t.Errorf("search stopped at its second pause: next = %q, more = %v; want %q, true",
			next, more, records[2*pauseAfter-1].Key)
	}
	allocations := testing.AllocsPerRun(3, func() {
		s := Search{Text: "refund", Limit: 1, MostScanned: len(records)}
		s.In(v, "default", "", Moment{})
	})
	if allocations > float64(len(records)/100) {
		t.Errorf("a search without matches made %v allocations for %d records, want at most one per 100",
			allocations, len(records))
	}
}
