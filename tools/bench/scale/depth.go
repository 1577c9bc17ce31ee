package scale

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// The part depth simulates twelve days with a retention of seven, with the real state machine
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
		err := r.measureEachKind(func(kind recordKind) (figures, error) { return r.modelFigures(ctx, kind, records) })
		if err != nil {
			return err
		}
	}
	return nil
}

// modelFigures runs the model with so many records.
func (r *runner) modelFigures(ctx context.Context, kind recordKind, records int) (all figures, err error) {
	var hours []modelHour
	err = r.withModel(kind, false, func(m *scaleModel) (err error) {
		hours, err = r.runModel(ctx, m, records)
		return err
	})
	if err != nil {
		return nil, err
	}
	rate := float64(records) * modelScale / (defaultTTL + defaultRetention).Seconds()
	reportModel(&all, kind, rate, hours[len(hours)-archivedHours-1:])
	return all, nil
}

// reportModel adds the figures of some hours. The first only says what was there before them.
func reportModel(to *figures, kind recordKind, rate float64, hours []modelHour) {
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
	at := kind.rowPrefix + withUnit(rate, whole) + " a second: "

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

// scaleModel is the state of a node whose levels are modelScale times smaller.
type scaleModel struct {
	stateWriter
	kind       recordKind
	states     *storage.States
	began      time.Time
	operations int // since the beginning
}

// withModel calls run with an empty model, and removes that afterwards.
func (r *runner) withModel(kind recordKind, keepForever bool, run func(*scaleModel) error) (err error) {
	dir, err := os.MkdirTemp(r.Dir, "model-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s, err := openScaled(dir, modelScale, func(err error) { panic(err) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()

	m := &scaleModel{kind: kind, states: s.States, began: time.Now()}
	if m.m, err = s.OpenState(); err != nil {
		return err
	}
	policy := &fsmpb.PolicyPatch{RetentionUs: new(fsm.Micros(defaultRetention)), KeepForever: &keepForever}
	err = m.apply(m.began, &fsm.Command{Op: fsmpb.Op_OP_INIT, ClusterId: seedClusterID},
		&fsm.Command{Op: fsmpb.Op_OP_LEVEL, Level: fsm.Level},
		&fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fsm.DefaultNamespace, Policy: policy})
	if err != nil {
		return err
	}
	return run(m)
}

// runModel returns each hour of a state that keeps so many records once it is eight days old.
func (r *runner) runModel(ctx context.Context, m *scaleModel, records int) (hours []modelHour, err error) {
	between := time.Duration(keptHours) * time.Hour / time.Duration(records/modelBurst)
	var hour modelHour
	for age := time.Duration(0); len(hours) < modelHours; age += between {
		if hour.tables, err = m.applyBurst(age, modelBurst); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, ctx.Err())
		}
		hour.operations, hour.records, hour.written = m.operations, m.m.RecordCount(), m.states.Written()
		if age+between >= time.Duration(len(hours)+1)*time.Hour {
			hours = append(hours, hour)
			if len(hours)%24 == 0 {
				r.logf("depth: %sday %d ends with %d records of %.0f bytes",
					m.kind.rowPrefix, len(hours)/24, hour.records, hour.bytes()/float64(hour.records))
			}
		}
	}
	return hours, nil
}

// applyBurst sweeps, makes so many operations, and returns the tables when their
// compactions are done. Operations follow each other as closely as real ones, so that their times
// compress no better and no worse.
func (m *scaleModel) applyBurst(age time.Duration, operations int) (map[uint64]uint64, error) {
	at := m.began.Add(age)
	if err := m.apply(at, &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.MaxSweep}); err != nil {
		return nil, err
	}
	next := func() time.Time {
		at = at.Add(time.Millisecond + rand.N(2*time.Millisecond))
		return at
	}
	for end := m.operations + operations; m.operations < end; m.operations += modelEntry {
		reserves, commits := m.commandsFor(modelEntry,
			func(i int) operation { return operationInKeyRange(m.operations+i, 0, math.MaxUint64) })
		for i := range reserves {
			m.kind.rewrite(reserves[i], commits[i])
		}
		if err := m.apply(next(), reserves...); err != nil {
			return nil, err
		}
		for i, commit := range commits {
			commit.Token = m.m.LastToken() - uint64(len(commits)-1-i)
		}
		if err := m.apply(next(), commits...); err != nil {
			return nil, err
		}
	}
	return m.states.SettledTables()
}
