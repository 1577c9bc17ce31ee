package scenes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/peers"
	"github.com/onced/onced/tools/bench/table"
)

const (
	curveClients = 8
	curveCores   = 0.125
)

// loadMultiples of a system's own capacity are the steps of its curve.
var loadMultiples = []float64{0.5, 1, 2, 3, 5}

// goodputPoint is one step of one run.
type goodputPoint struct {
	capacity, offered, goodput, lateMs float64

	highest float64 // goodput of any step of the run
}

// goodputCurve has the runs of a system, each with a point for each multiple.
type goodputCurve struct {
	name string
	runs [][]goodputPoint
}

// add adds a run, and notes its highest goodput in each of its points.
func (c *goodputCurve) add(run []goodputPoint) {
	best := slices.MaxFunc(run, func(a, b goodputPoint) int { return cmp.Compare(a.goodput, b.goodput) })
	for i := range run {
		run[i].highest = best.goodput
	}
	c.runs = append(c.runs, run)
}

// values returns a figure of one step, from each run.
func (c *goodputCurve) values(step int, of func(goodputPoint) float64) (values []float64) {
	for _, run := range c.runs {
		values = append(values, of(run[step]))
	}
	return values
}

func (c *goodputCurve) median(step int, of func(goodputPoint) float64) float64 {
	return table.Median(c.values(step, of))
}

func offeredRate(p goodputPoint) float64    { return p.offered }
func goodputRate(p goodputPoint) float64    { return p.goodput }
func offeredShare(p goodputPoint) float64   { return p.offered / p.capacity }
func goodputShare(p goodputPoint) float64   { return p.goodput / p.capacity }
func shareOfHighest(p goodputPoint) float64 { return p.goodput / p.highest }

// measureGoodput measures the curves of onced and etcd in turn.
func (r *runner) measureGoodput(ctx context.Context) error {
	withEtcd := r.wants(nameEtcd) && r.Against == ""
	if withEtcd {
		var err error
		if r.Etcd, err = peers.FindEtcd(r.Etcd); err != nil {
			return err
		}
	}

	curves := make([]goodputCurve, len(r.builds), len(r.builds)+1)
	if withEtcd {
		curves = append(curves, goodputCurve{})
	}

	cores := cmp.Or(r.Cores, curveCores)
	for range r.rounds() {
		for i, b := range r.builds {
			if err := r.rampOnced(ctx, b, cores, &curves[i]); err != nil {
				return fmt.Errorf("%s: %w", b.name, err)
			}
		}
		if withEtcd {
			if err := r.rampEtcd(ctx, cores, &curves[len(r.builds)]); err != nil {
				return fmt.Errorf("etcd: %w", err)
			}
		}
	}

	if r.Document != "" && withEtcd {
		image := filepath.Join(filepath.Dir(r.Document), "images", "goodput.svg")
		if err := os.WriteFile(image, plotGoodput(curves), 0o644); err != nil {
			return err
		}
	}
	body := fmt.Sprintf("![Goodput against offered load](images/goodput.svg)\n\n"+
		"%s\n%s Each node has %g of a core. Medians of %d.\n",
		curveTable(curves), r.describeRun(), cores, r.rounds())
	return errors.Join(r.Publish("goodput", body, withEtcd), r.goodputHeadlines(curves))
}

// goodputHeadlines says how much of its highest goodput each system keeps under the highest load.
func (r *runner) goodputHeadlines(curves []goodputCurve) (err error) {
	last := len(loadMultiples) - 1
	for _, c := range curves {
		figure := fmt.Sprintf("%s, %d clients at %g times the capacity: goodput against the highest of the run",
			c.name, curveClients, loadMultiples[last])
		err = errors.Join(err,
			r.PublishHeadline(figure, fmt.Sprintf("%.2f", c.median(last, shareOfHighest)), "goodput-against-offered-load"))
	}
	return err
}

func curveTable(curves []goodputCurve) *table.Table {
	t := table.New("system", "load against capacity:", "offered a second:",
		"goodput a second:", "goodput against capacity:", "runs:",
		"against the highest goodput of the run:", "runs:", "callers late, p99 ms:")
	for _, c := range curves {
		for step, times := range loadMultiples {
			late := slices.Max(c.values(step, func(p goodputPoint) float64 { return p.lateMs }))
			t.Add(c.name, times, c.median(step, offeredRate), c.median(step, goodputRate),
				c.median(step, goodputShare), table.Range(c.values(step, goodputShare)),
				c.median(step, shareOfHighest), table.Range(c.values(step, shareOfHighest)), late)
		}
	}
	return t
}

func (r *runner) rampOnced(ctx context.Context, b *oncedBuild, cores float64, c *goodputCurve) error {
	c.name = b.name
	return r.withTestbed(ctx, b, func(tb *testbed) error {
		l, err := tb.connectedLoad(ctx, goClients, curveClients, cores)
		if err != nil {
			return err
		}
		if err := r.rampLoad(ctx, l, tb.limits, c); err != nil {
			return err
		}
		_, err = tb.auditKeys(ctx)
		return err
	})
}

// rampLoad measures the capacity, and then raises the rate step by step. It adds the run to the curve.
func (r *runner) rampLoad(ctx context.Context, l *surge.Load, nodes cpuLimits, c *goodputCurve) error {
	reached, err := r.measureCapacity(ctx, l)
	if err != nil {
		return err
	}

	var spans [][2]time.Time
	for _, times := range loadMultiples {
		_, from, to := offerLoad(ctx, l, times*reached, cmp.Or(r.For, usualOrQuick(r, 6*time.Second, time.Second)))
		spans = append(spans, [2]time.Time{from, to})
	}

	l.SetRate(0)
	if err := nodes.lift(); err != nil {
		return err
	}
	if err := l.Drain(ctx); err != nil {
		return err
	}

	var run []goodputPoint
	said := fmt.Sprintf("goodput, %s: capacity %.0f a second; against that", c.name, reached)
	for _, span := range spans {
		f := l.FiguresBetween(span[0], span[1])
		run = append(run,
			goodputPoint{capacity: reached, offered: f.Offered, goodput: f.Goodput, lateMs: milliseconds(f.Late)})
		said += fmt.Sprintf(" %.2f", f.Goodput/reached)
	}
	logf("%s", said)
	c.add(run)
	return nil
}
