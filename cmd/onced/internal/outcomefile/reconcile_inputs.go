package outcomefile

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// The three tables that onced reconcile joins. Each is read to its end or to its first
// error, which has the line.

// Uncertain is a row of an export, with the apostrophes that the export has added.
type Uncertain struct {
	Ref, SentKey, CorrelationID, Operation, EffectID string
	CreatedAt, UncertainSince                        string
	Line                                             int
}

// ReadExport visits the rows that onced uncertain -o csv has written.
func ReadExport(r io.Reader, visit func(Uncertain) error) error {
	export := newSchemaWithColumns("ref", "sentKey", "correlationId", "operation", "effectId")
	export.addOptionalColumns("createdAt", "uncertainSince")
	return export.forEachRow(r, func(row *Row) error {
		c := &row.cells
		return visit(Uncertain{
			strings.TrimSpace(c[0]), c[1], strings.TrimSpace(c[2]), strings.TrimSpace(c[3]), strings.TrimSpace(c[4]),
			strings.TrimSpace(c[5]), strings.TrimSpace(c[6]), row.Line,
		})
	})
}

// Request is a row of a log.
type Request struct {
	ID, Customer, Key, Route string
	Status                   int       // 0: there was no response
	Time                     time.Time // zero if the log has none that can be read
	Line                     int
}

// ReadLog visits the requests of a log.
func ReadLog(r io.Reader, visit func(Request)) error {
	log := newSchemaWithColumns("request_id", "customer", "key", "route", "status")
	log.addOptionalColumns("time", "timestamp")
	log.isLogOrLedger = true
	return log.forEachRow(r, func(row *Row) error {
		c := &row.cells
		if err := checkCustomerAndKey(c[1], c[2]); err != nil {
			return err
		}
		if strings.Contains(c[0]+c[3]+c[5]+c[6], "\n") {
			return errors.New("the request id, the route or the time has a line break (is a quote not closed?)")
		}
		status, err := parseHTTPStatus(strings.TrimSpace(c[4]))
		if err != nil {
			return err
		}
		at := cmp.Or(parseLogTime(c[5]), parseLogTime(c[6]))
		visit(Request{strings.TrimSpace(c[0]), c[1], c[2], strings.TrimSpace(c[3]), status, at, row.Line})
		return nil
	})
}

// parseHTTPStatus reads a status, also with its phrase, or as a spreadsheet formats a number.
func parseHTTPStatus(text string) (int, error) {
	if slices.Contains([]string{"", "-", "-1", "0", "0.0", "000", "009"}, text) { // as proxies log a request without a response
		return 0, nil
	}
	code, _, _ := strings.Cut(text, " ")
	number, err := strconv.ParseFloat(strings.Replace(code, ",", ".", 1), 64)
	if err == nil && number >= 100 && number <= 999 && number == math.Trunc(number) {
		return int(number), nil
	}
	return 0, fmt.Errorf("the status is %.40q: write an HTTP status such as 201, or nothing if there was no response", text)
}

// Effect is a row of a ledger.
type Effect struct {
	Customer, Key string
	Line          int
	extraColumns  []extraColumn
}

// extraColumn is an extra column of a ledger: a cell of a table, or a value from JSON.
type extraColumn struct {
	name, text string
	null       bool
	json       jsontext.Value
}

// ReadLedger visits the effects of a ledger.
func ReadLedger(r io.Reader, visit func(Effect) error) error {
	ledger := newSchemaWithColumns("customer", "key")
	ledger.isLogOrLedger, ledger.keepsExtraColumns = true, true
	first := true
	return ledger.forEachRow(r, func(row *Row) error {
		if first && (row.hasExtraColumns("requestid", "route", "status") || row.hasExtraColumns("ref", "verdict")) {
			return errors.New("this is a log or a file of verdicts, which would commit every key: " +
				"a ledger has the effects, each with its state")
		}
		first = false
		if err := checkCustomerAndKey(row.cells[0], row.cells[1]); err != nil {
			return err
		}
		return visit(Effect{row.cells[0], row.cells[1], row.Line, row.extraColumns})
	})
}

// hasExtraColumns reports whether all these are among the extra columns.
func (r *Row) hasExtraColumns(columns ...string) bool {
	for _, name := range columns {
		if indexOfExtraColumn(r.extraColumns, name) < 0 {
			return false
		}
	}
	return true
}

func indexOfExtraColumn(members []extraColumn, name string) int {
	return slices.IndexFunc(members, func(m extraColumn) bool { return normalizeColumnName(m.name) == name })
}

// ExtraColumns returns the names and the texts of the extra columns. NULL is empty.
func (e Effect) ExtraColumns() iter.Seq2[string, string] {
	return func(yield func(name, text string) bool) {
		for _, m := range e.extraColumns {
			if !yield(m.name, m.plainText()) {
				return
			}
		}
	}
}

// WithoutColumn returns the effect without one of its extra columns.
func (e Effect) WithoutColumn(name string) Effect {
	e.extraColumns = slices.DeleteFunc(slices.Clone(e.extraColumns), func(c extraColumn) bool { return SameColumn(c.name, name) })
	return e
}

// plainText returns a cell, a JSON string without its quotes, or other JSON as it is written.
func (c extraColumn) plainText() string {
	text := c.text
	if c.json != nil && json.Unmarshal(c.json, &text) != nil {
		return string(c.json)
	}
	return text
}

// SameColumn reports whether two names are spellings of one column.
func SameColumn(a, b string) bool { return normalizeColumnName(a) == normalizeColumnName(b) }

// Response returns the extra columns as a compact JSON object, in which the cells of a table
// are strings. A column named response is the whole response instead. Without columns it is nil.
func (e Effect) Response() (jsontext.Value, error) {
	var response jsontext.Value
	if i := indexOfExtraColumn(e.extraColumns, "response"); i >= 0 {
		response = append(e.extraColumns[i].json.Clone(), strings.TrimSpace(e.extraColumns[i].text)...)
	} else if len(e.extraColumns) > 0 {
		var err error
		if response, err = columnsToJSONObject(e.extraColumns); err != nil {
			return nil, err
		}
	}
	if len(response) == 0 {
		return nil, nil
	}
	if spreadsheetDamagePattern.Match(response) { // a file of verdicts could not have it
		return nil, fmt.Errorf("the response %.40s looks like a spreadsheet's rounded number: export it as text", response)
	}
	outcome := Row{}
	outcome.Verdict, outcome.Response = "committed", response
	if err := outcome.checkOutcome(); err != nil {
		return nil, err
	}
	err := response.Compact()
	return response, err
}

func columnsToJSONObject(members []extraColumn) (jsontext.Value, error) {
	out := []byte{'{'}
	for _, m := range members {
		if !utf8.ValidString(m.name) || !utf8.ValidString(m.text) {
			return nil, errNotUTF8
		}
		out, _ = jsontext.AppendQuote(out, m.name) // fails only for what is not UTF-8
		out = append(out, ':')
		switch {
		case m.json != nil:
			out = append(out, m.json...)
		case m.null:
			out = append(out, "null"...)
		default:
			out, _ = jsontext.AppendQuote(out, m.text)
		}
		out = append(out, ',')
	}
	out[len(out)-1] = '}'
	return out, nil
}

// newSchemaWithColumns returns the schema of a table whose rows have these columns in Row.cells.
func newSchemaWithColumns(names ...string) *fileSchema {
	k := &fileSchema{requiredColumns: names, check: func(*Row) error { return nil }}
	for _, name := range names {
		k.readColumns = append(k.readColumns, normalizeColumnName(name))
	}
	k.set = func(r *Row, column, value string) error {
		if i := slices.Index(k.readColumns, column); i >= 0 {
			r.cells[i] = value
		}
		return nil
	}
	return k
}

// addOptionalColumns adds columns that a table may lack, after the others in Row.cells.
func (f *fileSchema) addOptionalColumns(names ...string) {
	for _, name := range names {
		f.optionalColumns = append(f.optionalColumns, normalizeColumnName(name))
		f.readColumns = append(f.readColumns, normalizeColumnName(name))
	}
}

// forEachRow visits all rows, and adds its line to an error of visit.
func (f *fileSchema) forEachRow(r io.Reader, visit func(*Row) error) error {
	next, err := f.openRowReader(r)
	if err != nil {
		return err
	}
	for {
		row, err := next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if err := visit(&row); err != nil {
			return &LineError{Line: row.Line, Why: err.Error()}
		}
	}
}
