// Package distance measures the latency of onced and etcd with the same slow links between their
// nodes and the same slow syncs, beside the time of two quorum writes.
package distance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/delay"
	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/setup"
)

// Part is the name of the part, and of its block in the page.
const Part = "distance"

// The names of the systems, as in --systems.
const (
	nameOnced   = "onced"
	nameEtcd    = "etcd"
	nameAgainst = "onced-against"
)

// memoryDir has the data, because one disk would serve the syncs of three nodes one by one.
const memoryDir = "/dev/shm"

// runner measures the scenarios.
type runner struct {
	setup.Options
	systems []string
}

// Run measures and publishes its part, if that is among the parts.
func Run(ctx context.Context, o setup.Options, parts []string) error {
	if !slices.Contains(parts, Part) || ctx.Err() != nil {
		return nil
	}
	began := time.Now()
	r, err := newRunner(o)
	if err == nil {
		err = r.measureAndPublish(ctx)
	}
	if err != nil {
		return fmt.Errorf("the part %s failed: %w", Part, err)
	}
	fmt.Fprintf(os.Stderr, "%s took %s\n", Part, time.Since(began).Round(time.Second))
	return nil
}

func newRunner(o setup.Options) (r *runner, err error) {
	turn, warmup := 3*time.Second, 6*time.Second
	if o.Quick {
		turn, warmup = time.Second, 500*time.Millisecond
	}
	o.Rounds, o.For, o.Warmup = cmp.Or(o.Rounds, 8), cmp.Or(o.For, turn), cmp.Or(o.Warmup, warmup)

	r = &runner{Options: o}
	if r.systems, err = selectSystems(o); err != nil {
		return nil, err
	}
	if slices.Contains(r.systems, nameEtcd) {
		if r.Etcd, err = peers.FindEtcd(o.Etcd); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// selectSystems returns the systems to measure, with onced first.
func selectSystems(o setup.Options) ([]string, error) {
	if o.Systems != nil && !slices.Contains(o.Systems, nameOnced) {
		return nil, errors.New("--systems must name " + nameOnced)
	}
	systems := []string{nameOnced}
	if o.Systems == nil || slices.Contains(o.Systems, nameEtcd) {
		systems = append(systems, nameEtcd)
	}
	if o.Against != "" {
		systems = append(systems, nameAgainst)
	}
	return systems, nil
}

func (r *runner) measureAndPublish(ctx context.Context) error {
	var results []result
	for _, s := range scenarios {
		fmt.Fprintf(os.Stderr, "%s: %s\n", Part, s)
		res, err := r.measureScenario(ctx, s)
		if err != nil {
			fmt.Print(formatTables(results))
			return fmt.Errorf("%s: %w", s, err)
		}
		results = append(results, res)
	}

	whole := slices.Contains(r.systems, nameEtcd)
	if err := r.Publish(Part, r.describeRun(results[0])+formatTables(results), whole); err != nil || !whole {
		return err
	}
	for _, h := range headlinesOf(results) {
		if err := r.PublishHeadline(h.figure, h.measured, "nodes-that-are-far-apart"); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) describeRun(res result) string {
	var versions []string
	for _, s := range res.systems {
		versions = append(versions, s.name+" "+s.version)
	}
	return fmt.Sprintf("Measured %s at `%s`: %s. Systems: %s. Rounds: %d, of %v for each system.\n\n",
		time.Now().UTC().Format(time.DateOnly), r.Commit, r.Machine, strings.Join(versions, ", "), r.Rounds, r.For)
}

// measureScenario measures the delays, and then new clusters of all systems.
func (r *runner) measureScenario(ctx context.Context, s scenario) (res result, err error) {
	dir, err := os.MkdirTemp(memoryDir, "onced-bench-")
	if err != nil {
		return res, err
	}
	defer os.RemoveAll(dir)

	wrapper, err := delay.SyncWrapper(s.sync)
	if err != nil {
		return res, err
	}

	// On an idle machine, so that a busy system cannot raise its own limit.
	res.scenario = s
	if res.measured.roundTrip, err = delay.MeasureRoundTrip(ctx, s.roundTrip); err != nil {
		return res, err
	}
	if res.measured.sync, err = delay.MeasureSync(ctx, wrapper, dir); err != nil {
		return res, err
	}

	delays := &delay.Delays{RoundTrip: s.roundTrip, Wrapper: wrapper}
	defer delays.Close()
	var meters []*meter
	for _, name := range r.systems {
		system, err := r.startSystem(ctx, name, filepath.Join(dir, name), delays)
		if err != nil {
			return res, fmt.Errorf("%s: %w", name, err)
		}
		defer system.Stop()

		m := &meter{scenario: s, system: system, figures: systemFigures{name: name, version: system.Version}}
		defer m.disconnect()
		if err := m.connectAndWarmUp(ctx, r.Warmup); err != nil {
			return res, fmt.Errorf("%s: %w", name, err)
		}
		meters = append(meters, m)
	}

	err = r.measureAlternately(ctx, s, meters)
	for _, m := range meters {
		res.systems = append(res.systems, m.figures)
	}
	return res, err
}

func (r *runner) startSystem(ctx context.Context, name, dir string, d *delay.Delays) (*peers.DistantSystem, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	switch name {
	case nameEtcd:
		return peers.StartDistantEtcd(ctx, r.Etcd, dir, d)
	case nameAgainst:
		return peers.StartDistantOnced(ctx, r.Against, r.OncedArgs, dir, d)
	}
	return peers.StartDistantOnced(ctx, r.Onced, r.OncedArgs, dir, d)
}

// measureAlternately gives each system one turn in each round, with the same arrivals.
func (r *runner) measureAlternately(ctx context.Context, s scenario, meters []*meter) error {
	order := slices.Clone(meters)
	for round := range r.Rounds {
		arrivals := s.drawArrivals(uint64(round), s.perSecond, r.For, longestWork)
		for _, m := range order {
			if err := m.measureTurn(ctx, arrivals); err != nil {
				return fmt.Errorf("%s: %w", m.figures.name, err)
			}
		}
		slices.Reverse(order) // so a machine that gets steadily slower favours none
	}
	return nil
}
