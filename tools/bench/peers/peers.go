// Package peers compares onced with etcd, Valkey, PostgreSQL and nginx, or with another build of
// onced. It measures them alternately in the same run, and prints the ratios.
package peers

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

	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/setup"
	"github.com/onced/onced/tools/bench/table"
)

// comparison is a run of the plan's parts, one after the other.
type comparison struct {
	options setup.Options
	binaries
	report
	disk *host.Device // nil: it does not count flushes
}

// Run measures those of the parts that are its own. Each is published when it ends. One that
// fails does not stop the others.
func Run(ctx context.Context, o setup.Options, parts []string) error {
	parts = slices.DeleteFunc(Parts(), func(part string) bool { return !slices.Contains(parts, part) })
	if len(parts) == 0 {
		return nil
	}
	c, err := newComparison(o, parts)
	if err != nil {
		return err
	}
	var failed []error
	for _, part := range parts {
		if ctx.Err() != nil {
			break
		}
		before, began := len(c.Figures), time.Now()
		err := c.measurePart(ctx, part)
		if err != nil {
			c.Figures = c.Figures[:before]
		} else {
			err = errors.Join(c.publish(part), c.headlines(part))
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("the part %s failed: %w", part, err))
			log.Print(failed[len(failed)-1])
		}
		fmt.Fprintf(os.Stderr, "%s took %s\n", part, time.Since(began).Round(time.Second))
	}
	failed = append(failed, ctx.Err(), c.publish("machine"))
	fmt.Fprintf(os.Stderr, "raw figures: %s\n", c.options.JSON)
	return errors.Join(failed...)
}

func newComparison(o setup.Options, parts []string) (*comparison, error) {
	chosen, err := choose(o)
	if err != nil {
		return nil, err
	}
	needed := chosen.needed(parts...)
	if len(needed) == 0 && !slices.Contains(parts, partFloor) {
		return nil, errors.New("no row matches the parts, --systems and --callers together")
	}
	c := &comparison{options: o, binaries: binaries{o.Onced, o.Etcd, o.Valkey}, report: report{
		choice: chosen, Date: time.Now().UTC().Format(time.DateOnly), Commit: o.Commit, Machine: o.Machine,
		Rounds: cmp.Or(o.Rounds, 5), Seconds: chosen.timing.measured.Seconds(), Warmup: chosen.timing.warmup.Seconds(),
		Flushes: "Flushes are those that the device completed, by /proc/diskstats.",
	}}
	if c.disk, err = host.CountingDevice(o.Dir); err != nil {
		c.Flushes = "Flushes are not counted: " + err.Error() + "."
	}
	return c, c.findPeers(needed)
}

// newSystems returns all systems by name, with their twins if another build is named.
func (c *comparison) newSystems(root string) map[string]system {
	systems := newSystems(root, root, c.binaries, c.options.OncedArgs)
	if other := c.options.Against; other != "" {
		for name, twin := range newSystems(root, ClientsBeside(other, root), binaries{onced: other}, c.options.OncedArgs) {
			systems[name+twinSuffix] = twin
		}
	}
	return systems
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
	dir := filepath.Join(c.options.Dir, part)
	defer os.RemoveAll(dir)
	systems := c.newSystems(root)
	for _, name := range c.needed(part) {
		at := filepath.Join(dir, name)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return err
		}
		defer systems[name].end()
		if err := systems[name].begin(ctx, at); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		f := systems[name].facts()
		if strings.HasSuffix(name, twinSuffix) {
			f.Name += twinSuffix
		}
		if !slices.Contains(c.Systems, f) {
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
		limits, err := floors(ctx, c.options.Dir, c.floorFor)
		if err != nil {
			return err
		}
		c.Floors = append(c.Floors, limits)
	}
	return nil
}

// round measures everything in a part once.
func (c *comparison) round(ctx context.Context, part string, round int, systems map[string]system) error {
	fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", part, round+1, c.Rounds)
	for _, s := range c.steps(part) {
		for _, t := range s.turnsOf(c.systems, round) {
			stop, err := startProfile(c.options.Profiles, row{t.system, t.work, s.clients})
			if err != nil {
				return err
			}
			f, err := measure(ctx, systems[t.system], t.work, s.clients, c.timing, c.disk, c.Machine.Cores)
			err = errors.Join(err, stop(), host.Settle(systems[storeOf(t.system)].pids(), c.timing.measured))
			if err != nil {
				return fmt.Errorf("%s, %s at %d clients: %w", t.system, t.work, s.clients, err)
			}
			f.Part, f.System, f.Round = part, t.system, round
			c.Figures = append(c.Figures, f)
			fmt.Fprintf(os.Stderr, "  %-32s %4d callers  %-21s %9s/s  p50 %7.2f ms  server %6.1f µs  client %6.1f µs  other %2.0f %%\n",
				t.work, s.clients, t.system, table.Whole(f.OpsPerSecond), f.P50, f.ServerCPU, f.ClientCPU, 100*f.OtherCPU)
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
	for _, part := range planParts() {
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
	if c.options.JSON == "" {
		file, err := os.CreateTemp("", "onced-bench-peers-*.json")
		if err != nil {
			return err
		}
		file.Close()
		c.options.JSON = file.Name()
	}
	err = os.WriteFile(c.options.JSON, append(raw, '\n'), 0o644)
	for _, b := range c.blocks() {
		if b.name != name {
			continue
		}
		err = errors.Join(err, c.options.Publish(name, b.body, b.whole))
	}
	return err
}

// headlines puts the rate of 64 callers with TLS into the summary, alone and against etcd.
func (c *comparison) headlines(part string) error {
	h, has := map[string]struct {
		callers, anchor string
		work            work
	}{
		"tls":   {"64 callers that share a Go client", "with-tls-and-tokens", guard},
		"apart": {"64 callers with a Go client each", "callers-that-share-no-client", guardApart},
	}[part]
	against := ratio{of: rate, ours: row{nameOncedTLS, h.work, 64}, peer: row{nameEtcdTLS, h.work, 64}}
	values := against.values(c.rounds(part))
	if !has || len(values) == 0 {
		return nil
	}
	ours, _ := c.medianOf(part, against.ours)
	return errors.Join(
		c.options.Headline(h.callers+": operations a second", table.Whole(ours.OpsPerSecond), h.anchor),
		c.options.Headline(h.callers+": rate against etcd", fmt.Sprintf("%.2f x", table.Median(values)), h.anchor))
}
