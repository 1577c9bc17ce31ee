package scale

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// The part depth simulates twelve days under the default policy, with the real state machine
// and engine. Records and levels are a thousand times smaller, so the tree is as deep as the real one.

const (
	modelScale = 1000
	// modelBurst is how many operations the model has between two flushes. A node collects about
	// modelScale times as many for one compaction.
	modelBurst = 400
	// modelEntry is how many operations share an entry, and so their time.
	modelEntry = 4
	// modelRecords is how many records the model has at 1,000 operations a second.
	modelRecords = 691_200

	keptHours     = int((defaultTTL + defaultRetention) / time.Hour)
	modelHours    = 12 * 24
	archivedHours = 48 // the default of --archive-keep; the figures are of the last so many
)

// hourlyBase ends the name of the figure that the part archive reports too.
const hourlyBase = "bytes of an hourly base, against the state"

// modelHour is a state at the end of an hour.
type modelHour struct {
	tables     map[uint64]uint64 // bytes by file number
	records    int64
	operations int    // since the beginning
	written    uint64 // since the beginning
}

func (h modelHour) bytes() (sum float64) {
	for _, size := range h.tables {
		sum += float64(size)
	}
	return sum
}

// measureDepth measures bytes in models of nodes at several rates.
func (r *runner) measureDepth(ctx context.Context) error {
	for _, records := range r.modelSizes {
		all, err := r.modelFigures(ctx, records)
		if err != nil {
			return err
		}
		r.table = append(r.table, all...)
	}
	return nil
}

// modelFigures runs the model with so many records.
func (r *runner) modelFigures(ctx context.Context, records int) (all figures, err error) {
	dir := filepath.Join(r.Dir, fmt.Sprint("model-", records))
	defer os.RemoveAll(dir)
	hours, err := r.runModel(ctx, dir, records)
	if err != nil {
		return nil, err
	}
	rate := float64(records) * modelScale / (defaultTTL + defaultRetention).Seconds()
	reportModel(&all, rate, hours[len(hours)-archivedHours-1:])
	return all, nil
}

// reportModel adds the figures of some hours. The first only says what was there before them.
func reportModel(to *figures, rate float64, hours []modelHour) {
	first, last := hours[0], hours[len(hours)-1]
	var state, largest, records, fresh, mostFresh float64
	archived := modelHour{tables: map[uint64]uint64{}}
	for i, hour := range hours[1:] {
		var added float64
		for file, size := range hour.tables {
			archived.tables[file] = size
			if _, known := hours[i].tables[file]; !known {
				added += float64(size)
			}
		}
		state += hour.bytes()
		largest = max(largest, hour.bytes())
		records += float64(hour.records)
		fresh += added
		mostFresh = max(mostFresh, added/hour.bytes())
	}

	count := float64(len(hours) - 1)
	written := float64(last.written-first.written) / float64(last.operations-first.operations)
	real := func(bytes float64) string { return withUnit(bytes*modelScale/1e9, gigabytes) }
	at := withUnit(rate, whole) + " a second: "

	to.add(at+"bytes of state for a record", state/records, whole,
		fmt.Sprintf("%s records in the model; at full size %s, at most %s",
			withUnit(records/count, whole), real(state/count), real(largest)))
	to.add(at+"bytes of tables written for an operation", written, whole,
		"at full size "+withUnit(written*rate/1e6, megabytes)+" a second")
	to.add(at+hourlyBase, fresh/state, times,
		fmt.Sprintf("at most %s; at full size %s an hour", withUnit(mostFresh, times), real(fresh/count)))
	to.add(at+fmt.Sprintf("bytes of %.0f hourly bases, against the state", count),
		archived.bytes()/(state/count), times, "at full size "+real(archived.bytes()))
}

// runModel returns each hour of a state that keeps so many records once it is eight days old.
func (r *runner) runModel(ctx context.Context, dir string, records int) (hours []modelHour, err error) {
	s, err := openScaled(dir, modelScale, func(err error) { panic(err) })
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	m, err := s.OpenState()
	if err != nil {
		return nil, err
	}

	w := &stateWriter{m: m}
	began := time.Now().Add(-modelHours * time.Hour)
	err = w.apply(began, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: seedClusterID},
		&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level})
	if err != nil {
		return nil, err
	}

	between := time.Duration(keptHours) * time.Hour / time.Duration(records/modelBurst)
	var hour modelHour
	for age := time.Duration(0); len(hours) < modelHours; age += between {
		if hour.tables, err = w.applyBurst(began.Add(age), hour.operations, s.States); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		hour.operations += modelBurst
		hour.records, hour.written = m.RecordCount(), s.States.Written()
		if age+between >= time.Duration(len(hours)+1)*time.Hour {
			hours = append(hours, hour)
			if len(hours)%24 == 0 {
				r.logf("depth: day %d ends with %d records of %.0f bytes",
					len(hours)/24, hour.records, hour.bytes()/float64(hour.records))
			}
		}
	}
	return hours, nil
}

// applyBurst sweeps, makes the operations after the first so many, and returns the tables when their
// compactions are done. Operations follow each other as closely as real ones, so that their times
// compress no better and no worse.
func (w *stateWriter) applyBurst(at time.Time, done int, s *storage.States) (map[uint64]uint64, error) {
	if err := w.apply(at, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep}); err != nil {
		return nil, err
	}
	next := func() time.Time {
		at = at.Add(time.Millisecond + rand.N(2*time.Millisecond))
		return at
	}
	for made := done; made < done+modelBurst; made += modelEntry {
		reserves, commits := w.commandsFor(modelEntry,
			func(i int) operation { return operationInKeyRange(made+i, 0, math.MaxUint64) })
		if err := w.apply(next(), reserves...); err != nil {
			return nil, err
		}
		for i, commit := range commits {
			commit.Token = w.m.LastToken() - uint64(len(commits)-1-i)
		}
		if err := w.apply(next(), commits...); err != nil {
			return nil, err
		}
	}
	return s.SettledTables()
}
