package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/setup"
)

// plan says what is measured, and how much of it.
type plan struct {
	steadyRecords      int   // records of the steady state
	thinRecords        int   // records of the part count
	fullRecords        int   // records of the part bytes
	archiveRecords     int   // records of the part archive
	modelSizes         []int // records of the models of the part depth
	archiveModelSize   int   // records of the model of the part archive
	maintenanceRecords int   // records of the cluster under maintenance

	turnLength time.Duration // the usual length of a measurement under load
	warmup     time.Duration // before each turn
}

var (
	fullPlan = plan{
		steadyRecords: 2_000_000, maintenanceRecords: 20_000_000,
		thinRecords: 700_000_000, fullRecords: 40_000_000, archiveRecords: 1_500_000,
		modelSizes: []int{modelRecords}, archiveModelSize: modelRecords,
		warmup: 2 * time.Second, turnLength: 10 * time.Second,
	}
	quickPlan = plan{
		steadyRecords: minRecords, maintenanceRecords: 5 * minRecords,
		thinRecords: minRecords, fullRecords: minRecords, archiveRecords: minRecords,
		modelSizes: []int{minRecords}, archiveModelSize: minRecords,
		warmup: 500 * time.Millisecond, turnLength: 2 * time.Second,
	}
)

// saturatingClients is the number of clients at saturation.
const saturatingClients = 64

func planOf(o setup.Options) plan {
	p := fullPlan
	if o.Quick {
		p = quickPlan
	}
	if o.Records != nil {
		most := max(minRecords, slices.Max(o.Records))
		p.steadyRecords, p.maintenanceRecords = most, most
		p.thinRecords, p.fullRecords, p.archiveRecords, p.modelSizes = most, most, most, nil
		for _, records := range o.Records {
			p.modelSizes = append(p.modelSizes, max(minRecords, records))
		}
	}
	return p
}

// runner is one run.
type runner struct {
	setup.Options
	plan
	began time.Time

	clusters []*cluster // all clusters that were started
	table    figures
}

// cleanUp stops everything that is running, and removes the data that is not to be kept.
func (r *runner) cleanUp() {
	for _, c := range r.clusters {
		c.Kill()
		if strings.HasPrefix(c.Dir, r.Dir) {
			_ = os.RemoveAll(c.Dir) // at the latest, the end of the program removes it
		}
	}
}

// removeCluster stops a cluster that is no longer needed.
func (r *runner) removeCluster(c *cluster) error {
	r.clusters = slices.DeleteFunc(r.clusters, func(x *cluster) bool { return x == c })
	return c.remove()
}

// logf prints the progress.
func (r *runner) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6.1fs  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errNoOperations = errors.New("no operation was done")
