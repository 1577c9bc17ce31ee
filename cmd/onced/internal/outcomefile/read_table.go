package outcomefile

import (
	"cmp"
	"encoding/csv"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// tableReader reads rows of cells. Spreadsheets quote cells as CSV does. The shells of databases
// by default do not, even if a response has the separator in it.
type tableReader struct {
	*lineReader
	*fileSchema
	csvReader   *csv.Reader
	header      string
	separator   string
	columns     []string
	headerNames []string // the columns as the header spells them
	aligned     bool     // cells are padded with spaces, between bars
}

// newTableReader returns nil if header is some other line.
func (f *fileSchema) newTableReader(lr *lineReader, header string) (*tableReader, error) {
	for _, separator := range []string{",", ";", "\t", "|"} {
		t := &tableReader{
			lineReader: lr, fileSchema: f, header: strings.TrimRight(header, "\r\n"), separator: separator,
		}
		names := t.splitHeader()
		for _, name := range names {
			t.columns = append(t.columns, normalizeColumnName(name))
		}
		missing := f.missingColumns(t.columns)
		if len(names) < 2 || len(missing) == len(f.requiredColumns) {
			continue
		}

		t.headerNames = names
		for i, col := range t.columns {
			if col == "" || f.ignoresColumn(col) && !f.keepsExtraColumns {
				continue
			}
			if err := f.set(new(Row), col, ""); err != nil {
				return nil, fmt.Errorf("names a column %.40q; %w", names[i], err)
			}
			if slices.Index(t.columns, col) < i {
				return nil, fmt.Errorf("names the column %q twice", col)
			}
		}
		if len(missing) > 0 {
			return nil, f.missingColumnsError()
		}

		t.aligned = strings.Contains(header, " | ")
		t.csvReader = csv.NewReader(lr)
		t.csvReader.Comma, t.csvReader.FieldsPerRecord = rune(separator[0]), -1
		t.csvReader.TrimLeadingSpace = strings.Contains(header, ", ") || strings.Contains(header, "; ")
		return t, nil
	}
	return nil, nil
}

// splitHeader splits the header. Only the name of an ignored column can have the separator in it.
func (t *tableReader) splitHeader() []string {
	if t.readColumns != nil {
		quoted := csv.NewReader(strings.NewReader(t.header))
		quoted.Comma = rune(t.separator[0])
		if names, err := quoted.Read(); err == nil {
			return names
		}
	}
	return strings.Split(t.header, t.separator)
}

// padMissingCells adds the empty cells that some spreadsheets drop from the end of a row. A line
// without its end may have been cut short, and gets none.
func (t *tableReader) padMissingCells(cells []string, lineEnds bool) []string {
	if t.readColumns == nil || t.isLogOrLedger || !lineEnds || len(cells) >= len(t.columns) {
		return cells
	}
	return append(cells, make([]string, len(t.columns)-len(cells))...)
}

func (t *tableReader) nextRow() (Row, error) {
	for ; ; t.skipLine() {
		r := Row{Line: t.lines + 1}
		text, err := t.peekLine()
		if err != nil {
			return r, fatalReadError(r.Line, err)
		}
		line := strings.TrimRight(string(text), "\r\n")
		lineEnds := len(line) < len(text)
		if t.isRepeatedHeader(line) || decorationPattern.MatchString(line) && !t.couldBeLogOrLedgerRow(line) {
			continue
		}

		if cells, ok := t.splitUnquotedLine(line); ok {
			t.skipLine()
			return t.validateRow(&r, 0, t.fillRow(&r, t.padMissingCells(cells, lineEnds), t.separator == "\t"))
		}

		cells, err := t.csvReader.Read()
		if t.rowBytesLeft <= 0 {
			return r, fatalReadError(r.Line, errLongRow)
		}
		if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
			return t.validateRow(&r, wrong.Line-wrong.StartLine, wrong.Err)
		}
		if err != nil {
			return r, fatalReadError(r.Line, err)
		}
		return t.validateRow(&r, strings.Count(strings.Join(cells, ""), "\n"),
			t.fillRow(&r, t.padMissingCells(cells, lineEnds), false))
	}
}

// isRepeatedHeader reports whether a line repeats the header, as in files that were concatenated.
func (t *tableReader) isRepeatedHeader(line string) bool {
	return line == t.header
}

// splitUnquotedLine returns the cells of a line, unless one of them is quoted.
func (t *tableReader) splitUnquotedLine(line string) ([]string, bool) {
	cells := strings.Split(line, t.separator)
	at := slices.Index(t.columns, "response")
	if extra := len(cells) - len(t.columns); at >= 0 && extra > 0 {
		if response := strings.Join(cells[at:at+extra+1], t.separator); isValidJSON(response) {
			cells = slices.Replace(cells, at, at+extra+1, response)
		}
	}
	for i, cell := range cells {
		if t.csvReader.TrimLeadingSpace && i > 0 { // as in the header, a space belongs to the separator
			cell = strings.TrimPrefix(cell, " ")
			cells[i] = cell
		}
		switch {
		case t.aligned:
			cells[i] = strings.Trim(cell, " ")
		case !strings.HasPrefix(cell, `"`):
		case i != at || t.separator == "," || t.separator == ";" || !isValidJSON(cell):
			return nil, false
		case t.separator == "\t" && (cell == `""` || isValidJSON(cell[1:len(cell)-1])):
			return nil, false
		}
	}
	return cells, true
}

func isValidJSON(text string) bool { return jsontext.Value(text).IsValid() }

var (
	spreadsheetDamagePattern = regexp.MustCompile(`^(-?\d([.,]\d+)?[Ee]\+\d+|=".*"|#(N/A|NV|NAME\?|DIV/0!|[A-Z]+!|##+))$`)
	unescape                 = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\r`, "\r", `\t`, "\t")
)

// fillRow sets the fields of r from cells, and returns the first error among them. escapes says
// that the cells may come from mysql or COPY, which escape backslashes and line ends.
func (t *tableReader) fillRow(r *Row, cells []string, escapes bool) (fault error) {
	if len(cells) < len(t.columns) || strings.Join(cells[len(t.columns):], "") != "" {
		return fmt.Errorf("wrong number of fields: %d, and the header has %d", len(cells), len(t.columns))
	}
	if t.isLogOrLedger {
		return t.fillLogOrLedgerRow(r, cells, escapes)
	}

	for i, col := range t.columns {
		var err error
		cell, isName := cells[i], col == "key" || col == "caller"
		switch {
		case t.ignoresColumn(col) || col == "" && cell == "":
			continue
		case col == "":
			err = fmt.Errorf("column %d has a value and no name", i+1)
		case cell == "NULL" || cell == `\N`:
			cell = ""
		case isName && spreadsheetDamagePattern.MatchString(cell):
			err = fmt.Errorf("the %s %.40s looks like a spreadsheet's rounded number, formula or error: "+
				"export the column as text, or use JSON if it was sent so", col, cell)
		case t.readColumns != nil && col == "response" && spreadsheetDamagePattern.MatchString(cell):
			err = fmt.Errorf("the response %.40s looks like a spreadsheet's rounded number, formula or error: "+
				"format the column as text", cell)
		case escapes && col == "response" && !isValidJSON(cell):
			cell = unescape.Replace(cell)
		case escapes && strings.Contains(cell, `\\`) && (isName || isValidJSON(unescape.Replace(cell))):
			err = fmt.Errorf(`the %s has \\, which between tabs may be one backslash or two: export CSV or JSON`, col)
		}
		fault = cmp.Or(fault, err, t.set(r, col, cell))
	}
	return fault
}
