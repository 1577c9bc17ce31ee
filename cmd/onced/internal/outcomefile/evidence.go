package outcomefile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// The rules in this file hold for a log and a ledger. A row that such a file loses, or whose
// cells shift, looks like work that did not run. So they refuse what other files may have.

// title is a line above the header.
type title struct {
	line int
	text string
}

// refuseRowsAmong finds a row above the header, where sorting a sheet puts it.
func (t *table) refuseRowsAmong(titles []title) error {
	for _, above := range titles {
		if t.isEvidence(above.text) {
			return fmt.Errorf("line %d looks like a row, and stands above the header: move the header to the top, or remove that line", above.line)
		}
	}
	return nil
}

// isEvidence reports whether a line could be a row with a key, whatever else it looks like.
func (t *table) isEvidence(line string) bool {
	if !t.evidence {
		return false
	}
	cells := strings.Split(line, t.separator)
	return len(cells) >= len(t.columns) && strings.Trim(cells[slices.Index(t.columns, "key")], "-+\" \t\r\n") != ""
}

// fillEvidence is fill for a log or a ledger. Keys and customers stay as they are, even if a
// spreadsheet has rewritten them: the reader of the rows looks for near matches.
func (t *table) fillEvidence(r *Row, cells []string, escapes bool) (fault error) {
	if t.namesColumns(cells) {
		return errors.New("a second header, which differs from the first: give all rows the same columns, and remove it")
	}
	for i, col := range t.columns {
		cell := cells[i]
		null := cell == "NULL" || cell == `\N`
		if null {
			cell = ""
		}
		switch {
		case !t.ignores(col):
			fault = cmp.Or(fault, t.set(r, col, cell))
		case t.hidesRows(cell):
			fault = cmp.Or(fault, fmt.Errorf("column %d has a line break, and seems to hold other rows: close its quote, or leave out that column", i+1))
		case !t.further || col == "":
		case rewritten.MatchString(cell):
			fault = cmp.Or(fault, fmt.Errorf("the %s %.40s looks like a spreadsheet's rounded number, formula or error: export the column as text", t.titles[i], cell))
		default:
			if escapes && col == "response" && !isJSON(cell) {
				cell = unescape.Replace(cell)
			}
			r.further = append(r.further, member{name: strings.TrimSpace(t.titles[i]), text: cell, null: null})
		}
	}
	return fault
}

// namesColumns reports whether cells are a header.
func (t *table) namesColumns(cells []string) bool {
	if !slices.ContainsFunc(cells, func(cell string) bool { return strings.EqualFold(strings.TrimSpace(cell), "key") }) {
		return false
	}
	var columns []string
	for _, cell := range cells {
		columns = append(columns, column(strings.TrimPrefix(cell, "\ufeff")))
	}
	return len(t.lacks(columns)) == 0
}

// hidesRows reports whether a cell may reach from a stray quote to one in a later row.
func (t *table) hidesRows(cell string) bool {
	return strings.Contains(cell, "\n") && strings.Count(cell, t.separator) >= len(t.columns)-1 && !isJSON(cell)
}

// checkNames refuses a customer and a key that cannot be compared.
func checkNames(customer, key string) error {
	switch {
	case strings.ContainsAny(customer, "\r\n") || strings.ContainsAny(key, "\r\n"):
		return errors.New("the key or the customer has a line break (is a quote not closed?)")
	case !utf8.ValidString(customer) || !utf8.ValidString(key):
		return errNotUTF8
	}
	return nil
}
