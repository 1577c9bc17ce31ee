// Package peers compares onced with etcd, Valkey, PostgreSQL and nginx, or with another build of
// onced. It measures them alternately in the same run, and prints the ratios.
package peers

import (
	"bytes"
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
	parts = slices.DeleteFunc(append(Parts(), DocumentsPart), func(part string) bool { return !slices.Contains(parts, part) })
	if len(parts) == 0 {
		return nil
	}
	if o.Against == "" && slices.Contains(parts, DocumentsPart) {
		return errors.New("the part documents needs --against")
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
			err = errors.Join(c.publish(part), c.publishHeadlines(part))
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
	chosen, err := selectFromOptions(o)
	if err != nil {
		return nil, err
	}
	needed := chosen.neededSystems(parts...)
	if len(needed) == 0 {
		return nil, errors.New("no row matches the parts, --systems and --callers together")
	}
	bin := binaries{onced: o.Onced, etcd: o.Etcd, valkey: o.Valkey, against: o.Against}
	c := &comparison{options: o, binaries: bin, report: report{
		selection: chosen, Date: time.Now().UTC().Format(time.DateOnly), Commit: o.Commit, Machine: o.Machine,
		Rounds: cmp.Or(o.Rounds, 8), Seconds: chosen.timing.measured.Seconds(), Warmup: chosen.timing.warmup.Seconds(),
		Flushes: "Flushes are those that the device completed, by /proc/diskstats.",
	}}
	if c.disk, err = host.FlushCountingDevice(o.Dir); err != nil {
		c.Flushes = "Flushes are not counted: " + err.Error() + "."
	}
	return c, c.findPeers(needed)
}

// measurePart runs all rounds of a part. Its systems start with fresh data and run to its end, but
// only one at a time gets load.
func (c *comparison) measurePart(ctx context.Context, part string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	dir := filepath.Join(c.options.Dir, part)
	defer os.RemoveAll(dir)

	systems := newSystems(root, c.binaries, c.options.OncedArgs)
	for _, name := range c.neededSystems(part) {
		at := filepath.Join(dir, name)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return err
		}
		defer systems[name].stop()
		if err := systems[name].start(ctx, at); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}

		f := systems[name].info()
		if strings.HasSuffix(name, twinSuffix) {
			f.Name += twinSuffix
		}
		if !slices.Contains(c.Systems, f) {
			fmt.Fprintf(os.Stderr, "started %s %s\n", name, f.Version)
			c.Systems = append(c.Systems, f)
		}
	}

	stopProfile, err := startProfile(c.options.Profiles, part)
	if err != nil {
		return err
	}
	for round := 0; round < c.Rounds && err == nil; round++ {
		err = c.measureRound(ctx, part, round, systems)
	}
	return errors.Join(err, stopProfile())
}

// measureRound measures everything in a part once.
func (c *comparison) measureRound(ctx context.Context, part string, round int, systems map[string]system) error {
	fmt.Fprintf(os.Stderr, "%s, round %d of %d\n", part, round+1, c.Rounds)
	for _, s := range c.steps(part) {
		var meters []*rowMeter
		for _, t := range s.turnsOf(c.systems, round) {
			meters = append(meters, &rowMeter{
				row:    row{t.system, t.work, s.clients},
				system: systems[t.system],
				store:  systems[storeOf(t.system)],
				disk:   c.disk,
			})
		}
		figures, err := measureRows(ctx, meters, c.timing, c.Machine.Cores)
		if err != nil {
			return err
		}
		for _, f := range figures {
			f.Part, f.Round = part, round
			c.Figures = append(c.Figures, f)
			fmt.Fprintf(os.Stderr,
				"  %-32s %4d callers  %-21s %9s/s  p50 %7.2f ms  server %6.1f µs  client %6.1f µs  other %2.0f %%\n",
				f.Work, f.Clients, f.System, table.Whole(f.OpsPerSecond), f.P50, f.ServerCPU, f.ClientCPU, 100*f.OtherCPU)
		}
	}
	return nil
}

// startProfile profiles this process, which has the callers in Go, until stop is called. It writes
// PART.pprof into dir, and PART-allocs.pprof with all allocations so far. Without a dir it does nothing.
func startProfile(dir, part string) (stop func() error, err error) {
	if dir == "" {
		return func() error { return nil }, nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var cpu, allocs bytes.Buffer
	return func() error {
		pprof.StopCPUProfile()
		return errors.Join(pprof.Lookup("allocs").WriteTo(&allocs, 0),
			os.WriteFile(filepath.Join(dir, part+".pprof"), cpu.Bytes(), 0o644),
			os.WriteFile(filepath.Join(dir, part+"-allocs.pprof"), allocs.Bytes(), 0o644))
	}, pprof.StartCPUProfile(&cpu)
}

// pageBlock is the content of one block in the document. It is written there only if it is
// complete.
type pageBlock struct {
	name, body string
	complete   bool
}

func (r *report) blocks() (blocks []pageBlock) {
	all := true
	for _, part := range append(Parts(), DocumentsPart) {
		figures, whole := r.figuresOf(part)
		all = all && whole
		if len(figures) > 0 {
			blocks = append(blocks, pageBlock{part, r.partTables(part), whole})
		}
	}
	return append(blocks, pageBlock{"machine", r.machineLines(), all})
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
		err = errors.Join(err, c.options.Publish(name, b.body, b.complete))
	}
	return err
}

// summaryRatios are the ratios that go into the summary, with the anchors of their sections.
var summaryRatios = []struct {
	ratioSpec
	anchor string
}{
	{ratioSpec{"tls", "64 callers that share a Go client", rateOf, row{nameOncedTLS, guard, 64}, row{nameEtcdTLS, guard, 64}}, "with-tls-and-tokens"},
	{ratioSpec{"tls", "The same without TLS", rateOf, row{nameOnced, guard, 64}, row{nameEtcd, guard, 64}}, "with-tls-and-tokens"},
	{ratioSpec{"apart", "64 callers with a Go client each", rateOf, row{nameOncedTLS, guardSeparateClients, 64}, row{nameEtcdTLS, guardSeparateClients, 64}}, "callers-that-share-no-client"},
	{ratioSpec{"apart", "256 callers without batches and without TLS", rateOf, row{nameOnced, guardUnbatched, 256}, row{nameEtcd, guard, 256}}, "callers-that-share-no-client"},
}

// publishHeadlines puts the main rates of a part into the summary, alone and against etcd.
func (c *comparison) publishHeadlines(part string) (err error) {
	for _, h := range summaryRatios {
		values := h.values(c.rounds(part))
		if h.part != part || len(values) < 2 {
			continue
		}
		ours, _ := c.medianOf(part, h.ours)
		against := table.EstimateRatio(values)
		err = errors.Join(err,
			c.options.PublishHeadline(h.what+": operations a second", table.Whole(ours.OpsPerSecond), h.anchor),
			c.options.PublishHeadline(h.what+": rate against etcd, with its 95 % interval",
				fmt.Sprintf("%.2f x (%s)", against.Mean, against.Interval()), h.anchor))
	}
	return err
}
