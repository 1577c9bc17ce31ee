package outcomefile

import (
	"fmt"
	"slices"
	"strings"
)

// fileSchema says which columns a file has, and what they may hold.
type fileSchema struct {
	requiredColumns []string // the columns that it must have; the first names the key
	readColumns     []string // the columns that are read, if people keep others beside them; nil: all are read
	optionalColumns []string // those of readColumns whose JSON value may be of any type
	set             func(r *Row, column, value string) error
	check           func(r *Row) error

	isLogOrLedger     bool // a log or a ledger: a row that is lost or shifted would pass for work that did not run
	keepsExtraColumns bool // columns that are not required are kept in Row.extraColumns
}

var importSchema = &fileSchema{
	requiredColumns: []string{"key", "verdict"},
	set:             (*Row).setColumnOfImportFile,
	check:           (*Row).checkImportRow,
}

func (f *fileSchema) ignoresColumn(column string) bool {
	return f.readColumns != nil && !slices.Contains(f.readColumns, column)
}

// missingColumns returns the needed columns that are not among columns.
func (f *fileSchema) missingColumns(columns []string) (missing []string) {
	for _, name := range f.requiredColumns {
		if !slices.Contains(columns, normalizeColumnName(name)) {
			missing = append(missing, name)
		}
	}
	return missing
}

// hasVerdictColumn reports whether the rows of the file are outcomes.
func (f *fileSchema) hasVerdictColumn() bool { return slices.Contains(f.requiredColumns, "verdict") }

func (f *fileSchema) missingColumnsError() error {
	last := len(f.requiredColumns) - 1
	return fmt.Errorf("must name the columns, %s and %s among them",
		strings.Join(f.requiredColumns[:last], ", "), f.requiredColumns[last])
}
