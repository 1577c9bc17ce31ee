// Package scale measures onced with many records, over time, and during maintenance.
// It starts real processes with their data on a disk.
package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/onced/onced/tools/bench/setup"
)

// knownParts are the parts, with their rounds. Each has a table of its own.
var knownParts = map[string]struct {
	measure func(*runner, context.Context) error
	rounds  int
}{
	"steady":    {(*runner).measureSteadyState, 5},
	"processor": {(*runner).measureNodeCPU, 1},
	"keeping":   {(*runner).measureKeepForever, 5},
	"archive":   {(*runner).measureArchive, 3},
	"depth":     {(*runner).measureDepth, 1},
	"year":      {(*runner).measureYear, 1},
	"count":     {(*runner).measureByRecordCount, 3},
	"bytes":     {(*runner).measureByStateSize, 1},
	"upkeep":    {(*runner).measureMaintenance, 1},
	"age":       {(*runner).measureAgeing, 1},
	"life":      {(*runner).measureSoak, 1},
}

// Parts returns the names of all parts.
func Parts() []string { return slices.Sorted(maps.Keys(knownParts)) }

// Run measures those of the parts that are its own, and publishes their tables.
func Run(ctx context.Context, o setup.Options, parts []string) (err error) {
	for _, name := range parts {
		part, ours := knownParts[name]
		if ours && ctx.Err() == nil {
			err = errors.Join(err, measureAndPublish(ctx, o, name, part.rounds, part.measure))
		}
	}
	return err
}

// measureAndPublish measures one table, with --against once for each build.
func measureAndPublish(
	ctx context.Context, o setup.Options, name string, rounds int, measure func(*runner, context.Context) error,
) error {
	began := time.Now()
	o.Rounds = cmp.Or(o.Rounds, rounds)
	ours, err := measureBuild(ctx, o, o.Onced, measure)
	if errors.Is(err, errMakeOnly) {
		return nil
	}

	body := ours.markdown()
	if err == nil && o.Against != "" {
		var theirs figures
		theirs, err = measureBuild(ctx, o, o.Against, measure)
		body = ours.markdownAgainst(theirs)
	}

	load := fmt.Sprintf("; default settings unless a line says otherwise; key 40 bytes, response 64. Medians of %d",
		o.Rounds)
	if name == "age" || name == "life" {
		load = "" // their sections describe their loads and settings
	}
	if name == "life" && o.Document != "" && err == nil {
		body += "\n" + soakChartLink
	}
	setting := fmt.Sprintf("Measured %s at `%s`, in %s: %s. Callers and nodes share this machine%s.\n\n",
		began.UTC().Format(time.DateOnly), o.Commit, time.Since(began).Round(time.Second), o.Machine, load)
	if err != nil {
		err = fmt.Errorf("the part %s failed: %w", name, err)
	}
	return errors.Join(err, o.Publish(name, setting+body, err == nil))
}

// measureBuild returns the figures of one binary. In every case it ends all its processes.
func measureBuild(
	ctx context.Context, o setup.Options, onced string, measure func(*runner, context.Context) error,
) (figures, error) {
	o.Onced = onced
	r := &runner{Options: o, plan: planOf(o), began: time.Now()}
	defer r.cleanUp()
	err := measure(r, ctx)
	return r.table, err
}
