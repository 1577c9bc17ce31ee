package triage

import (
	"encoding/csv"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestSpreadsheetEscapeCoversFormulasNumbersAndDates(t *testing.T) {
	for _, text := range []string{
		"=1+1", "+1", "-1", "@SUM(A1)", " =1", "＝1", "00123", "12345678901234567890", "1e5", "1.5E-3",
		"1/2", "Dec-25", "3 May 2026", "10:30 pm", "2026-05-03T10:00Z", "TRUE", "'a",
	} {
		if got := escapeForSpreadsheet(text); got != "'"+text {
			t.Errorf("escapeForSpreadsheet(%q) = %q, want an apostrophe before it", text, got)
		}
	}
	for _, text := range []string{"order-0001", "550e8400-e29b-41d4-a716-446655440000", "7f3c9a1be2d04c55", "POST /orders/7/pay", "market-1", "a;b"} {
		if got := escapeForSpreadsheet(text); got != text {
			t.Errorf("escapeForSpreadsheet(%q) = %q, want it unchanged", text, got)
		}
	}
	if got := Cell(`a;=b,"c"`); got != `"a;'=b,""c"""` {
		t.Errorf("a formula after a semicolon becomes %s, want an apostrophe before it", got)
	}
}

// Each record is one line, no cell is a formula, and the page's query gets the text back.
func FuzzExport(f *testing.F) {
	for _, seed := range []string{"=1+1", "a\nref/x,committed", `";=1`, "';'", "a; -1", "\t=1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, sent string) {
		var out strings.Builder
		if _, err := Export(&out, []idem.Record{{SentKey: sent}}, time.Time{}); err != nil {
			t.Fatal(err)
		}
		rows, err := csv.NewReader(strings.NewReader(out.String())).ReadAll()
		if err != nil || strings.Count(out.String(), "\n") != 2 {
			t.Fatalf("reading the export of one record: error %v, want valid CSV of two lines:\n%s", err, &out)
		}
		got := rows[1][slices.Index(rows[0], "sentKey")]
		for part := range strings.SplitSeq(got, ";") {
			if strings.IndexAny(strings.TrimLeft(part, ` "`), "=+-@") == 0 {
				t.Errorf("the exported cell %q has an unescaped formula", got)
			}
		}
		if back := strings.ReplaceAll(";"+got, ";'", ";")[1:]; back != strings.Map(replaceControlCharacter, sent) {
			t.Errorf("the exported key %q is unescaped to %q, want only its control characters replaced", sent, back)
		}
	})
}

func TestExportMarksRunningLeases(t *testing.T) {
	now := time.Date(2026, 5, 3, 10, 0, 0, 0, time.UTC)
	before, after := idem.Timestamp(now.Add(-time.Second)), idem.Timestamp(now.Add(time.Second))
	for name, c := range map[string]struct {
		record idem.Record
		leased bool
	}{
		"the node says so, although the time has passed": {idem.Record{LeaseRuns: true, DoubtedAt: before, LeaseExpiresAt: before}, true},
		"a node of 0.3.0 gives only the time":            {idem.Record{DoubtedAt: before, LeaseExpiresAt: after}, true},
		"a doubt whose lease has ended":                  {idem.Record{DoubtedAt: before, LeaseExpiresAt: before}, false},
		"the lease has ended since the first page":       {idem.Record{LeaseExpiresAt: after}, false},
	} {
		var out strings.Builder
		counts, err := Export(&out, []idem.Record{c.record}, now)
		if err != nil || strings.Contains(out.String(), "\nleased/") != c.leased || (counts.Leased == 1) != c.leased {
			t.Errorf("%s: Export = %+v, %v\n%swant the record marked and counted as leased: %t",
				name, counts, err, &out, c.leased)
		}
	}
}
