package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/internal/docblock"
)

// comparison is a run of the plan's parts, one after the other.
type comparison struct {
	options
	report
	dir  string
	disk *device // nil: it does not count flushes
}

// peers measures the chosen parts. Each is published when it ends. One that fails does not stop
// the others.
func peers(ctx context.Context, o options) ([]target, error) {
	dir, fsName, err := workDir()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	c := &comparison{options: o, dir: dir, report: report{
		Date: time.Now().UTC().Format("2006-01-02"), Commit: o.commit, Rounds: o.rounds,
		Seconds: o.timing.measured.Seconds(), Warmup: o.timing.warmup.Seconds(),
	}}
	c.disk, c.Flushes = findDisk(dir)
	c.Machine = thisMachine(fsName, "no device that is known")
	if c.disk != nil {
		c.Machine.Device = c.disk.name
	}
	var failed []error
	for _, part := range append(partNames(), partFloor) {
		if !slices.Contains(o.parts, part) || ctx.Err() != nil {
			continue
		}
		before, began := len(c.Figures), time.Now()
		err := c.measurePart(ctx, part)
		if err != nil {
			c.Figures = c.Figures[:before]
		} else {
			err = c.publish(part)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("the part %s failed: %w", part, err))
			log.Print(failed[len(failed)-1])
		}
		fmt.Fprintf(os.Stderr, "%s took %s\n", part, time.Since(began).Round(time.Second))
	}
	failed = append(failed, ctx.Err(), c.publish("machine"))
	fmt.Fprintf(os.Stderr, "raw figures: %s\n", c.json)
	return c.report.targets(), errors.Join(failed...)
}

// measurePart runs all rounds of a part. Its systems start with fresh data and run to its end, but
// only one at a time gets load.
func (c *comparison) measurePart(ctx context.Context, part string) error {
	if part == partFloor {
		return c.measureFloor(ctx)
	}
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	dir := filepath.Join(c.dir, part)
	defer os.RemoveAll(dir)
	systems := newSystems(root, c.binaries, strings.Fields(c.oncedArgs))
	for _, name := range c.needed(part) {
		at := filepath.Join(dir, name)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return err
		}
		defer systems[name].end()
		if err := systems[name].begin(ctx, at); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if f := systems[name].facts(); !slices.Contains(c.Systems, f) {
			fmt.Fprintf(os.Stderr, "started %s %s\n", name, f.Version)
			c.Systems = append(c.Systems, f)
		}
	}
	for round := range c.Rounds {
		if err := c.round(ctx, part, round, systems); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) measureFloor(ctx context.Context) error {
	for range c.Rounds {
		limits, err := floors(ctx, c.dir, c.floorFor)
		if err != nil {
			return err
		}
		c.Floors = append(c.Floors, limits)
	}
	return nil
}

// findDisk returns the device under dir if it counts flushes, and a text that explains
// how, or why not.
func findDisk(dir string) (*device, string) {
	d, err := deviceOf(dir)
	if err == nil {
		err = d.countsFlushes(dir)
	}
	if err != nil {
		return nil, "Flushes are not counted: " + err.Error() + "."
	}
	return &d, "Flushes are those that the device completed, by /proc/diskstats."
}

// round measures everything in a part once.
func (c *comparison) round(ctx context.Context, part string, round int, systems map[string]system) error {
	fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", part, round+1, c.Rounds)
	for _, s := range c.steps(part) {
		for _, t := range s.turnsOf(c.systems, round) {
			stop, err := startProfile(c.profiles, row{t.system, t.work, s.clients})
			if err != nil {
				return err
			}
			f, err := measure(ctx, systems[t.system], t.work, s.clients, c.timing, c.disk, c.Machine.Cores)
			err = cmp.Or(err, stop(), settle(systems[storeOf(t.system)].pids(), c.timing.measured))
			if err != nil {
				return fmt.Errorf("%s, %s at %d clients: %w", t.system, t.work, s.clients, err)
			}
			f.System, f.Round = t.system, round
			c.Figures = append(c.Figures, f)
			fmt.Fprintf(os.Stderr, "  %-32s %4d callers  %-21s %9s/s  p50 %7.2f ms  server %6.1f µs  client %6.1f µs  other %2.0f %%\n",
				t.work, s.clients, t.system, thousands(f.OpsPerSecond), f.P50, f.ServerCPU, f.ClientCPU, 100*f.OtherCPU)
		}
	}
	return nil
}

// startProfile profiles this process, which has the callers, into a file in dir until stop
// is called. Without a dir it does nothing.
func startProfile(dir string, of row) (stop func() error, err error) {
	if dir == "" {
		return func() error { return nil }, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	work := strings.NewReplacer(" ", "-", ",", "").Replace(string(of.work))
	file, err := os.Create(filepath.Join(dir, fmt.Sprintf("%s-%s-%d.pprof", of.system, work, of.clients)))
	if err != nil {
		return nil, err
	}
	return func() error {
		pprof.StopCPUProfile()
		return file.Close()
	}, pprof.StartCPUProfile(file)
}

// tables is the content of one block in the document. It is written there only if it is
// whole.
type tables struct {
	name, body string
	whole      bool
}

func (r *report) blocks() (blocks []tables) {
	all := true
	for _, part := range partNames() {
		figures, whole := r.figuresOf(part)
		all = all && whole
		if len(figures) > 0 {
			blocks = append(blocks, tables{part, r.partTables(part), whole})
		}
	}
	if len(r.Floors) > 0 {
		blocks = append(blocks, tables{partFloor, floorTable(r.Floors), len(r.Floors) == r.Rounds})
	}
	return append(blocks, tables{"machine", r.machineLines(), all})
}

// publish saves the raw figures so far, prints one block, and writes it into the document.
func (c *comparison) publish(name string) error {
	raw, err := json.MarshalIndent(c.report, "", " ")
	if err != nil {
		return err
	}
	if c.json == "" {
		file, err := os.CreateTemp("", "onced-bench-peers-*.json")
		if err != nil {
			return err
		}
		file.Close()
		c.json = file.Name()
	}
	err = os.WriteFile(c.json, append(raw, '\n'), 0o644)
	for _, b := range c.blocks() {
		if b.name != name {
			continue
		}
		fmt.Println(b.body)
		if c.document != "" && b.whole {
			err = errors.Join(err, docblock.Bench.Write(c.document, b.name, b.body))
			if name == summarized && c.readme != "" {
				err = errors.Join(err, docblock.Bench.Write(c.readme, summaryBlock, c.summary()))
			}
		}
	}
	return err
}
