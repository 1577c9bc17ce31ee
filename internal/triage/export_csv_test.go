package triage

import (
	"encoding/csv"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/idem"
)

func TestPattern(t *testing.T) {
	for operation, want := range map[string]string{
		"POST /orders/7/pay": "POST /orders/*/pay",
		"POST /v1/orders/550e8400-e29b-41d4-a716-446655440000": "POST /v1/orders/*",
		"PUT /v2beta1/users/ann@example.com/cards/ch_81/":      "PUT /v2beta1/users/*/cards/*/",
		"POST /customers/cus_NffrFeUfNVzHib/payment_methods":   "POST /customers/*/payment_methods",
		"POST /orders/7:cancel":                                "POST /orders/*:cancel",
		"POST /hooks/12 ?0123456789abcdef":                     "POST /hooks/* ?0123456789abcdef",
		"/orders/7":                                            "/orders/*",
		"POST /orders/bulk/pay":                                "",
		"POST /oauth2/3ds/createPaymentIntent":                 "",
		"POST /shop.v1.Orders/Pay":                             "",
		"charges.create2":                                      "",
		"":                                                     "",
	} {
		if want == "" {
			want = operation
		}
		if got := Pattern(operation); got != want || Pattern(got) != got {
			t.Errorf("%q has the pattern %q, want %q", operation, got, want)
		}
	}
}

func TestAGroupSelectsWhatItHasCounted(t *testing.T) {
	var groups Groups
	var records []idem.Record
	for _, operation := range []string{"POST /orders/1/pay", "POST /orders/bulk/pay", "POST /orders/2/pay", "POST /orders/2/pay/3", "POST /orders/*/pay"} {
		records = append(records, idem.Record{Operation: operation})
		groups.Add(&records[len(records)-1])
	}
	largest := groups.Largest()
	if len(largest) != 3 || largest[0].Count != 3 {
		t.Fatalf("the groups are %+v, want 3, the largest with 3 records", largest)
	}
	for _, group := range largest {
		selected := slices.DeleteFunc(slices.Clone(records), func(r idem.Record) bool { return !Filter{Pattern: group.Pattern}.Matches(&r) })
		if int64(len(selected)) != group.Count {
			t.Errorf("the pattern of the group %+v selects %d records, want as many as the group counts",
				group, len(selected))
		}
	}
}

// Operators keep exports, so this text must be readable in every later version.
const storedRef = "ref/payments/order-0001/1700000000000001/2/de6dae0e"

func TestNoChangeOfARefGoesUnnoticed(t *testing.T) {
	want := Ref{Namespace: "payments", Key: "order-0001", Token: "1700000000000001", Version: 2}
	if got, err := ParseRef(storedRef); err != nil || got != want {
		t.Fatalf("ParseRef of the stored ref = %+v, %v; want %+v", got, err, want)
	}
	want.Leased = true
	changed := []string{strings.Replace(want.String(), "leased/", "ref/", 1), Ref{Namespace: "a", Key: "order-0001", Token: "1"}.String()}
	for i := range storedRef {
		changed = append(changed, storedRef[:i], storedRef[:i]+"X"+storedRef[i+1:], storedRef[:i]+"0"+storedRef[i:])
	}
	for _, text := range changed {
		if got, err := ParseRef(text); err == nil {
			t.Errorf("ParseRef of the damaged ref %q = %+v, want an error", text, got)
		}
	}
	if _, err := ParseRef("order-0001"); !errors.Is(err, ErrNoRef) {
		t.Errorf("ParseRef of a plain key: error = %v, want ErrNoRef", err)
	}
}

func FuzzParseRef(f *testing.F) {
	f.Add(storedRef)
	f.Fuzz(func(t *testing.T, text string) {
		if ref, err := ParseRef(text); err == nil && (ref.String() != text || ref.Version == 0) {
			t.Errorf("ParseRef(%q) = %+v, want a ref with a version that prints as the same text", text, ref)
		}
	})
}

func TestCallersTextStaysText(t *testing.T) {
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
