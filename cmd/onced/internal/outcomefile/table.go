package outcomefile

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// table reads rows of cells. Spreadsheets quote cells as CSV does. The shells of databases
// by default do not, even if a response has the separator in it.
type table struct {
	*source
	*kind
	quoted    *csv.Reader
	header    string
	separator string
	columns   []string
	titles    []string // the columns as the header spells them
	aligned   bool     // cells are padded with spaces, between bars
}

// newTable returns nil if header is some other line.
func (k *kind) newTable(s *source, header string) (*table, error) {
	for _, separator := range []string{",", ";", "\t", "|"} {
		t := &table{source: s, kind: k, header: strings.TrimRight(header, "\r\n"), separator: separator}
		names := t.names()
		for _, name := range names {
			t.columns = append(t.columns, column(name))
		}
		missing := k.lacks(t.columns)
		if len(names) < 2 || len(missing) == len(k.needs) {
			continue
		}
		t.titles = names
		for i, col := range t.columns {
			if col == "" || k.ignores(col) && !k.further {
				continue
			}
			if err := k.set(new(Row), col, ""); err != nil {
				return nil, fmt.Errorf("names a column %.40q; %w", names[i], err)
			}
			if slices.Index(t.columns, col) < i {
				return nil, fmt.Errorf("names the column %q twice", col)
			}
		}
		if len(missing) > 0 {
			return nil, k.missingColumns()
		}
		t.aligned = strings.Contains(header, " | ")
		t.quoted = csv.NewReader(s)
		t.quoted.Comma, t.quoted.FieldsPerRecord = rune(separator[0]), -1
		t.quoted.TrimLeadingSpace = strings.Contains(header, ", ") || strings.Contains(header, "; ")
		return t, nil
	}
	return nil, nil
}

// names splits the header. Only the name of an ignored column can have the separator in it.
func (t *table) names() []string {
	if t.only != nil {
		quoted := csv.NewReader(strings.NewReader(t.header))
		quoted.Comma = rune(t.separator[0])
		if names, err := quoted.Read(); err == nil {
			return names
		}
	}
	return strings.Split(t.header, t.separator)
}

// padded adds the empty cells that some spreadsheets drop from the end of a row. A line
// without its end may have been cut short, and gets none.
func (t *table) padded(cells []string, lineEnds bool) []string {
	if t.only == nil || t.evidence || !lineEnds || len(cells) >= len(t.columns) {
		return cells
	}
	return append(cells, make([]string, len(t.columns)-len(cells))...)
}

func (t *table) next() (Row, error) {
	for ; ; t.skip() {
		r := Row{Line: t.lines + 1}
		text, err := t.peek()
		if err != nil {
			return r, ended(r.Line, err)
		}
		line := strings.TrimRight(string(text), "\r\n")
		lineEnds := len(line) < len(text)
		if t.isHeader(line) || decoration.MatchString(line) && !t.isEvidence(line) {
			continue
		}
		if cells, ok := t.unquoted(line); ok {
			t.skip()
			return t.checked(&r, 0, t.fill(&r, t.padded(cells, lineEnds), t.separator == "\t"))
		}
		cells, err := t.quoted.Read()
		if t.room <= 0 {
			return r, ended(r.Line, errLongRow)
		}
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return t.checked(&r, wrong.Line-wrong.StartLine, wrong.Err)
		}
		if err != nil {
			return r, ended(r.Line, err)
		}
		return t.checked(&r, strings.Count(strings.Join(cells, ""), "\n"), t.fill(&r, t.padded(cells, lineEnds), false))
	}
}

// isHeader reports whether a line repeats the header, as in files that were concatenated.
func (t *table) isHeader(line string) bool { return strings.TrimPrefix(line, "\ufeff") == t.header }

// unquoted returns the cells of a line, unless one of them is quoted.
func (t *table) unquoted(line string) ([]string, bool) {
	cells := strings.Split(line, t.separator)
	at := slices.Index(t.columns, "response")
	if extra := len(cells) - len(t.columns); at >= 0 && extra > 0 {
		if response := strings.Join(cells[at:at+extra+1], t.separator); isJSON(response) {
			cells = slices.Replace(cells, at, at+extra+1, response)
		}
	}
	for i, cell := range cells {
		if t.quoted.TrimLeadingSpace && i > 0 { // as in the header, a space belongs to the separator
			cell = strings.TrimPrefix(cell, " ")
			cells[i] = cell
		}
		switch {
		case t.aligned:
			cells[i] = strings.Trim(cell, " ")
		case !strings.HasPrefix(cell, `"`):
		case i != at || t.separator == "," || t.separator == ";" || !isJSON(cell):
			return nil, false
		case t.separator == "\t" && (cell == `""` || isJSON(cell[1:len(cell)-1])):
			return nil, false
		}
	}
	return cells, true
}

func isJSON(text string) bool { return jsontext.Value(text).IsValid() }

var (
	rewritten = regexp.MustCompile(`^(-?\d([.,]\d+)?[Ee]\+\d+|=".*"|#(N/A|NV|NAME\?|DIV/0!|[A-Z]+!|##+))$`)
	unescape  = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\r`, "\r", `\t`, "\t")
)

// fill returns the first fault among the cells. escapes says that they may be those of
// mysql or COPY, which escape backslashes and line ends.
func (t *table) fill(r *Row, cells []string, escapes bool) (fault error) {
	if len(cells) < len(t.columns) || strings.Join(cells[len(t.columns):], "") != "" {
		return fmt.Errorf("wrong number of fields: %d, and the header has %d", len(cells), len(t.columns))
	}
	if t.evidence {
		return t.fillEvidence(r, cells, escapes)
	}
	for i, col := range t.columns {
		var err error
		cell, name := cells[i], col == "key" || col == "caller"
		switch {
		case t.ignores(col) || col == "" && cell == "":
			continue
		case col == "":
			err = fmt.Errorf("column %d has a value and no name", i+1)
		case cell == "NULL" || cell == `\N`:
			cell = ""
		case name && rewritten.MatchString(cell):
			err = fmt.Errorf("the %s %.40s looks like a spreadsheet's rounded number, formula or error: export the column as text, or use JSON if it was sent so", col, cell)
		case t.only != nil && col == "response" && rewritten.MatchString(cell):
			err = fmt.Errorf("the response %.40s looks like a spreadsheet's rounded number, formula or error: format the column as text", cell)
		case escapes && col == "response" && !isJSON(cell):
			cell = unescape.Replace(cell)
		case escapes && strings.Contains(cell, `\\`) && (name || isJSON(unescape.Replace(cell))):
			err = fmt.Errorf(`the %s has \\, which between tabs may be one backslash or two: export CSV or JSON`, col)
		}
		fault = cmp.Or(fault, err, t.set(r, col, cell))
	}
	return fault
}
