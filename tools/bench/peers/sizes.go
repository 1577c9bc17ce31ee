package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/onced/onced/internal/docblock"
)

// The part that tools/bench/scale measures, and the release that it compares with.
const (
	partSize = "size"
	baseline = "946f7a5"
)

// sizeReport is the file that benchscale writes.
type sizeReport struct {
	Records           float64
	Join, Sweep, Pace pairs
}

// pairs has a figure of both versions for each round.
type pairs struct{ This, Released []float64 }

// sizes measures what many records cost, against the release.
func sizes(ctx context.Context, o options) ([]target, error) {
	released, err := output("scripts/released.sh", baseline)
	if err != nil {
		return nil, fmt.Errorf("scripts/released.sh %s: %w", baseline, err)
	}
	records := "1000000"
	if o.quick {
		records = "20000"
	}
	var r sizeReport
	if err := scale(ctx, o, &r, "-released", released+"/onced", "-records", records, "-keep", o.keep); err != nil {
		return nil, err
	}
	targets, err := r.targets()
	if err != nil {
		return nil, err
	}
	table := r.table(o.commit)
	fmt.Println(table)
	if o.document != "" {
		err = docblock.Bench.Write(o.document, partSize, table)
	}
	return targets, err
}

// scale runs tools/bench/scale, and reads the file that it writes.
func scale(ctx context.Context, o options, report any, args ...string) error {
	file, err := os.CreateTemp("", "onced-bench-sizes-*.json")
	if err != nil {
		return err
	}
	defer file.Close()
	cmd := exec.CommandContext(ctx, "scripts/bench.sh", append([]string{"scale", "-onced", o.onced, "-rounds", strconv.Itoa(o.rounds), "-o", file.Name()}, args...)...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it has nodes to stop
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("bench.sh scale: %w", err)
	}
	fmt.Fprintf(os.Stderr, "raw figures: %s\n", file.Name())
	if err := json.NewDecoder(file).Decode(report); err != nil {
		return fmt.Errorf("%s: %w", file.Name(), err)
	}
	return nil
}

// table lists the medians of both versions.
func (r sizeReport) table(commit string) string {
	row := func(what string, p pairs) string {
		return fmt.Sprintf("| %s | %.1f | %.1f |\n", what, median(p.This), median(p.Released))
	}
	return fmt.Sprintf("| %s records; rounds: %d | `%s` | `%s` |\n|---|--:|--:|\n", thousands(r.Records), len(r.Join.This), commit, baseline) +
		row("seconds to join", r.Join) + row("ms that a sweep adds to p99", r.Sweep) +
		fmt.Sprintf("| records that it removes in a second | %s | %s |\n", thousands(median(r.Pace.This)), thousands(median(r.Pace.Released)))
}

func (r sizeReport) targets() ([]target, error) {
	join, err := r.Join.ratios()
	if err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	sweep, err := r.Sweep.ratios()
	if err != nil {
		return nil, fmt.Errorf("sweep: %w", err)
	}
	records := thousands(r.Records)
	return []target{
		{"time to join " + records + " records, against " + baseline, atMost(0.7, 0.3), join, true},
		{"p99 that a sweep of " + records + " records adds, against " + baseline, atMost(0.5, 0.2), sweep, true},
	}, nil
}

// ratios counts a round in which the release added nothing against us.
func (p pairs) ratios() (values []float64, err error) {
	if len(p.This) == 0 || len(p.This) != len(p.Released) {
		return nil, fmt.Errorf("%d rounds of this version, %d of the release", len(p.This), len(p.Released))
	}
	for i, released := range p.Released {
		v := math.Inf(1)
		if released > 0 {
			v = max(0, p.This[i]) / released
		}
		values = append(values, v)
	}
	return values, nil
}
