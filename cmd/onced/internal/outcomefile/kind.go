package outcomefile

import (
	"fmt"
	"slices"
)

// kind says which columns a file has, and what they may hold.
type kind struct {
	id    string   // the column that names the key
	only  []string // the columns that are read, if people keep others beside them; nil: all are read
	set   func(r *Row, column, value string) error
	check func(r *Row) error
}

var imports = &kind{id: "key", set: (*Row).setImported, check: (*Row).checkImported}

func (k *kind) ignores(column string) bool {
	return k.only != nil && !slices.Contains(k.only, column)
}

func (k *kind) missingColumns() error {
	return fmt.Errorf("must name the columns, %s and verdict among them", k.id)
}
