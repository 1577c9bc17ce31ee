package outcomefile

import (
	"fmt"
	"slices"
	"strings"
)

// kind says which columns a file has, and what they may hold.
type kind struct {
	needs []string // the columns that it must have; the first names the key
	only  []string // the columns that are read, if people keep others beside them; nil: all are read
	set   func(r *Row, column, value string) error
	check func(r *Row) error

	evidence bool // a log or a ledger: a row that is lost or shifted would pass for work that did not run
	further  bool // the columns that it does not need are kept in Row.further
}

var imports = &kind{needs: []string{"key", "verdict"}, set: (*Row).setImported, check: (*Row).checkImported}

func (k *kind) ignores(column string) bool {
	return k.only != nil && !slices.Contains(k.only, column)
}

// lacks returns the needed columns that are not among columns.
func (k *kind) lacks(columns []string) (missing []string) {
	for _, name := range k.needs {
		if !slices.Contains(columns, column(name)) {
			missing = append(missing, name)
		}
	}
	return missing
}

// hasVerdicts reports whether the rows of the file are outcomes.
func (k *kind) hasVerdicts() bool { return slices.Contains(k.needs, "verdict") }

func (k *kind) missingColumns() error {
	last := len(k.needs) - 1
	return fmt.Errorf("must name the columns, %s and %s among them", strings.Join(k.needs[:last], ", "), k.needs[last])
}
