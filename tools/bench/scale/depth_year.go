package scale

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The part year runs the model of the part depth for a year, in a namespace that keeps its keys.

const (
	modelYear = 365 * 24 * time.Hour
	// yearKeys is how many keys the model makes. That stands for about three a second.
	yearKeys = 100_000
)

func (r *runner) measureYear(ctx context.Context) error {
	keys := yearKeys
	if r.Records != nil {
		keys = slices.Max(r.Records)
	}
	return r.measureEachKind(func(kind recordKind) (figures, error) { return r.yearFigures(ctx, kind, keys) })
}

// yearFigures makes so many keys within a year, in a namespace that keeps them.
func (r *runner) yearFigures(ctx context.Context, kind recordKind, keys int) (all figures, err error) {
	err = r.withModel(kind, true, func(m *scaleModel) (err error) {
		between := modelYear / time.Duration(keys/modelBurst)
		var end modelHour
		for age := time.Duration(0); age < modelYear+defaultTTL+defaultRetention+between; age += between {
			operations := modelBurst
			if age >= modelYear { // until the last record is kept
				operations = 0
			}
			if end.tables, err = m.applyBurst(age, operations); err != nil || ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			if age < modelYear && age+between >= modelYear {
				all.add(kind.rowPrefix+"bytes of state for a key after a year", end.bytes()/float64(m.operations), whole,
					"with the whole records of the last 8 days, and what waits for a compaction")
			}
		}
		if records := m.m.RecordCount(); records != int64(m.operations) {
			return fmt.Errorf("the model has kept %d of %d keys", records, m.operations)
		}
		if err := m.states.Compact(ctx); err != nil {
			return err
		}
		end.tables, err = m.states.SettledTables()
		all.add(kind.rowPrefix+"bytes of state for a kept key", end.bytes()/float64(m.operations), whole,
			"after a full compaction; "+withUnit(float64(m.operations), whole)+" keys in the model")
		return err
	})
	return all, err
}
