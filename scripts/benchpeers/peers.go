package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/onced/onced/internal/docblock"
)

// member is one of the compared systems.
type member struct {
	name string
	system
}

// peers runs the whole comparison. All systems run from the beginning to the end, but
// only one at a time gets load.
func peers(ctx context.Context, o options) ([]target, error) {
	dir, fsName, err := workDir()
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	r := &report{
		Date: time.Now().UTC().Format("2006-01-02"), Commit: o.commit, Rounds: o.rounds,
		Seconds: o.timing.measured.Seconds(), Warmup: o.timing.warmup.Seconds(), IdleFlushes: -1,
	}
	var disk *device
	disk, r.Flushes = findDisk(dir)
	r.Machine = thisMachine(fsName, "no device that is known")
	if disk != nil {
		r.Machine.Device = disk.name
	}

	systems := newSystems(".", o.onced, strings.Fields(o.oncedArgs))
	var members []member
	for _, name := range o.needed() {
		fmt.Fprintf(os.Stderr, "starting %s\n", name)
		at := filepath.Join(dir, name)
		if err := os.Mkdir(at, 0o755); err != nil {
			return nil, err
		}
		defer systems[name].end()
		if err := systems[name].begin(ctx, at); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		r.Systems = append(r.Systems, systems[name].facts())
		if _, borrowsNodes := systems[name].(*language); !borrowsNodes {
			members = append(members, member{name, systems[name]})
		}
	}
	if o.allSteps() {
		if err := r.idle(ctx, members, max(3*time.Second, o.timing.measured), disk); err != nil {
			return nil, err
		}
	}
	for round := range o.rounds {
		if err := r.round(ctx, o, dir, round, systems, disk); err != nil {
			return nil, err
		}
	}
	return r.targets(), r.publish(o)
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

// idle measures what the systems use without load, and the number of flushes.
func (r *report) idle(ctx context.Context, members []member, length time.Duration, disk *device) error {
	meters := make([]*meter, len(members))
	for i, m := range members {
		meters[i] = &meter{pids: m.pids(), disk: disk}
	}
	sampleAll := func() error {
		for _, m := range meters {
			if err := m.mark(); err != nil {
				return err
			}
		}
		return nil
	}
	if err := sampleAll(); err != nil {
		return err
	}
	select {
	case <-time.After(length):
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := sampleAll(); err != nil {
		return err
	}
	for i, m := range members {
		from, to := meters[i].samples[0], meters[i].samples[1]
		took := to.at.Sub(from.at).Seconds()
		r.Idle = append(r.Idle, idleUsage{m.facts().Name, (to.server - from.server).Seconds() / took})
		if disk != nil {
			r.IdleFlushes = float64(to.flushes-from.flushes) / took
		}
	}
	return nil
}

// round measures the floor and everything in the plan once.
func (r *report) round(ctx context.Context, o options, dir string, round int, systems map[string]system, disk *device) error {
	fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, o.rounds)
	if o.allSteps() {
		limits, err := floors(ctx, dir, o.floorFor)
		if err != nil {
			return err
		}
		r.Floors = append(r.Floors, limits)
	}
	for _, s := range o.steps() {
		for _, t := range s.turnsOf(o.systems, round) {
			stop, err := startProfile(o.profiles, row{t.system, t.work, s.clients})
			if err != nil {
				return err
			}
			f, err := measure(ctx, systems[t.system], t.work, s.clients, o.timing, disk, r.Machine.Cores)
			servers := systems[t.system]
			if usesCluster(t.system) {
				servers = systems[nameOnced]
			}
			err = cmp.Or(err, stop(), settle(servers.pids(), o.timing.measured))
			if err != nil {
				return fmt.Errorf("%s, %s at %d clients: %w", t.system, t.work, s.clients, err)
			}
			f.System, f.Round = t.system, round
			r.Figures = append(r.Figures, f)
			fmt.Fprintf(os.Stderr, "  %-32s %4d callers  %-10s %9s/s  p50 %7.2f ms  server %6.1f µs  client %6.1f µs  other %2.0f %%\n",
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
		blocks = append(blocks, tables{"machine", r.machineLines(), all}, tables{"floor", floorTable(r.Floors), all})
	}
	return blocks
}

// publish saves the raw figures, prints the tables, and writes them into the document.
func (r *report) publish(o options) error {
	raw, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	if o.json == "" {
		file, err := os.CreateTemp("", "onced-bench-peers-*.json")
		if err != nil {
			return err
		}
		file.Close()
		o.json = file.Name()
	}
	if err := os.WriteFile(o.json, append(raw, '\n'), 0o644); err != nil {
		return err
	}
	blocks := r.blocks()
	for _, b := range blocks {
		fmt.Println(b.body)
	}
	fmt.Fprintf(os.Stderr, "raw figures: %s\n", o.json)
	for _, b := range blocks {
		if o.document != "" && b.whole {
			if err := docblock.Bench.Write(o.document, b.name, b.body); err != nil {
				return err
			}
		}
	}
	return nil
}
