package outcomefile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// The checks in this file apply to the request log and the ledger of onced reconcile. If a row of
// theirs is lost, or its cells shift, its work seems not to have run. So they are read more
// strictly than other files.

// lineAboveHeader is a line of text before the header, such as the title of a sheet.
type lineAboveHeader struct {
	line int
	text string
}

// refuseRowsAboveHeader returns an error if a row stands above the header, as after sorting a
// sheet.
func (t *tableReader) refuseRowsAboveHeader(titles []lineAboveHeader) error {
	for _, above := range titles {
		if t.couldBeLogOrLedgerRow(above.text) {
			return fmt.Errorf("line %d looks like a row, and stands above the header: "+
				"move the header to the top, or remove that line", above.line)
		}
	}
	return nil
}

// couldBeLogOrLedgerRow reports whether a line could be a row with a key, whatever else it looks like.
func (t *tableReader) couldBeLogOrLedgerRow(line string) bool {
	if !t.isLogOrLedger {
		return false
	}
	cells := strings.Split(line, t.separator)
	return len(cells) >= len(t.columns) && strings.Trim(cells[slices.Index(t.columns, "key")], "-+\" \t\r\n") != ""
}

// fillLogOrLedgerRow is fillRow for a log or a ledger. Keys and customers stay as they are, even if a
// spreadsheet has rewritten them: package reconcile searches for near matches.
func (t *tableReader) fillLogOrLedgerRow(r *Row, cells []string, escapes bool) (fault error) {
	if t.cellsAreHeader(cells) {
		return errors.New("a second header, which differs from the first: give all rows the same columns, and remove it")
	}

	for i, col := range t.columns {
		cell := cells[i]
		null := cell == "NULL" || cell == `\N`
		if null {
			cell = ""
		}

		switch {
		case !t.ignoresColumn(col):
			fault = cmp.Or(fault, t.set(r, col, cell))
		case t.strayQuoteMayHideRows(cell):
			fault = cmp.Or(fault, fmt.Errorf("column %d has a line break, and seems to hold other rows: "+
				"close its quote, or leave out that column", i+1))
		case !t.keepsExtraColumns || col == "":
		case spreadsheetDamagePattern.MatchString(cell):
			fault = cmp.Or(fault,
				fmt.Errorf("the %s %.40s looks like a spreadsheet's rounded number, formula or error: "+
					"export the column as text", t.headerNames[i], cell))
		default:
			if escapes && col == "response" && !isValidJSON(cell) {
				cell = unescape.Replace(cell)
			}
			r.extraColumns = append(r.extraColumns, extraColumn{
				name: strings.TrimSpace(t.headerNames[i]),
				text: cell,
				null: null,
			})
		}
	}
	return fault
}

func (t *tableReader) cellsAreHeader(cells []string) bool {
	if !slices.ContainsFunc(cells, func(cell string) bool { return strings.EqualFold(strings.TrimSpace(cell), "key") }) {
		return false
	}
	var columns []string
	for _, cell := range cells {
		columns = append(columns, normalizeColumnName(cell))
	}
	return len(t.missingColumns(columns)) == 0
}

// strayQuoteMayHideRows reports whether a cell may reach from a stray quote to one in a later row.
func (t *tableReader) strayQuoteMayHideRows(cell string) bool {
	return strings.Contains(cell, "\n") && strings.Count(cell, t.separator) >= len(t.columns)-1 && !isValidJSON(cell)
}

// checkCustomerAndKey refuses a customer and a key that cannot be compared.
func checkCustomerAndKey(customer, key string) error {
	switch {
	case strings.ContainsAny(customer, "\r\n") || strings.ContainsAny(key, "\r\n"):
		return errors.New("the key or the customer has a line break (is a quote not closed?)")
	case !utf8.ValidString(customer) || !utf8.ValidString(key):
		return errNotUTF8
	}
	return nil
}
