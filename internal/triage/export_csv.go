package triage

import (
	"bufio"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/onced/onced/idem"
)

// The console writes the same table, in httpapi/console/static/export.js.
const csvHeader = "ref,verdict,response,namespace,key,sentKey,correlationId,operation,doubtReason," +
	"createdAt,uncertainSince,leaseRunsUntil,attempt,redrives,effectId,redrivableUntil,holder"

// ExportCounts counts the rows of an export that need the operator's attention.
type ExportCounts struct {
	Rows    int
	Leased  int // their lease still runs
	Effects int // they have an effect id
	Marked  int // a key or an id has an apostrophe that keeps it text
}

// Export writes uncertain records as CSV, one line for each. now is the cluster's time
// before they were read.
func Export(w io.Writer, records []idem.Record, now time.Time) (ExportCounts, error) {
	out := bufio.NewWriter(w)
	out.WriteString(csvHeader + "\n")
	counts := ExportCounts{Rows: len(records)}
	for i := range records {
		r := &records[i]
		leased := isLeaseUnexpired(r, now)
		out.WriteString(strings.Join(csvRow(r, leased), ",") + "\n")
		if leased {
			counts.Leased++
		}
		if r.EffectID != "" {
			counts.Effects++
		}
		if names := []string{r.Key, r.SentKey, r.CorrelationID, r.EffectID}; anyNeedsSpreadsheetEscape(names) {
			counts.Marked++
		}
	}
	return counts, out.Flush()
}

// isLeaseUnexpired reports whether the holder of an uncertain record may still take effect. Nodes
// of 0.3.0 do not say so, but their times do. A key without a doubt is uncertain only
// because its lease has ended.
func isLeaseUnexpired(r *idem.Record, now time.Time) bool {
	end, err := time.Parse(time.RFC3339, r.LeaseExpiresAt)
	return r.LeaseRuns || r.DoubtedAt != "" && (err != nil || !now.After(end))
}

func csvRow(r *idem.Record, leased bool) []string {
	ref := Ref{Namespace: r.Namespace, Key: r.Key, Token: r.Token, Version: r.Version, Leased: leased}
	var leaseEnd, redriveEnd string
	if leased {
		leaseEnd = r.LeaseExpiresAt
	}
	if r.Redrivable {
		redriveEnd = r.RedriveUntil
	}
	return []string{
		ref.String(), "", "",
		Cell(r.Namespace), Cell(r.Key), Cell(r.SentKey), Cell(r.CorrelationID), Cell(r.Operation), Cell(r.DoubtReason),
		r.CreatedAt, r.UncertainSince, leaseEnd,
		strconv.Itoa(int(r.Attempt)), strconv.Itoa(int(r.Redrives)), Cell(r.EffectID), redriveEnd, Cell(r.Holder),
	}
}

const months = `jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|` +
	`july?|aug(ust)?|sep(t|tember)?|oct(ober)?|nov(ember)?|dec(ember)?`

var (
	// notText matches what a spreadsheet may take for a formula, a number, a date, a time
	// or a truth value. It also matches a leading apostrophe, so that one can always be removed.
	notText = regexp.MustCompile(`^([^A-Za-z0-9]|(?i:true|false|[^a-z]*((e|t|` + months + `)[^a-z]*)?([ap]m|z)?)$)`)

	// innerFormula matches where a formula would begin in a spreadsheet that splits lines at
	// semicolons, whatever the quotes say.
	innerFormula = regexp.MustCompile(`;([ "]*[-=+@'])`)

	// markedFormula matches what escapeForSpreadsheet makes of innerFormula.
	markedFormula = regexp.MustCompile(`;'([ "]*[-=+@'])`)
)

// escapeForSpreadsheet adds the apostrophes that keep a caller's text from being evaluated.
func escapeForSpreadsheet(text string) string {
	if text == "" {
		return ""
	}
	marked := innerFormula.ReplaceAllString(text, ";'$1")
	if notText.MatchString(text) {
		return "'" + marked
	}
	return marked
}

// UnescapeCell returns a cell of an export without the apostrophes that keep it text.
func UnescapeCell(cell string) string {
	return markedFormula.ReplaceAllString(strings.TrimPrefix(cell, "'"), ";$1")
}

// JSONCell is Cell for a response. An apostrophe would change the value, so a semicolon
// before a formula, which can only be in a string, becomes an escape.
func JSONCell(compact []byte) string {
	if len(compact) == 0 {
		return ""
	}
	text := innerFormula.ReplaceAllString(string(compact), `\u003b$1`)
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}

func anyNeedsSpreadsheetEscape(texts []string) bool {
	for _, text := range texts {
		if escapeForSpreadsheet(text) != text {
			return true
		}
	}
	return false
}

// Cell returns text as a field of one line, which a spreadsheet keeps as text. Unlike
// encoding/csv it also quotes semicolons, at which LibreOffice splits by default.
func Cell(text string) string {
	text = escapeForSpreadsheet(strings.Map(replaceControlCharacter, text))
	if !strings.ContainsAny(text, `,;"`) && !strings.HasSuffix(text, " ") {
		return text
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}

func replaceControlCharacter(r rune) rune {
	if unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
		return unicode.ReplacementChar
	}
	return r
}
