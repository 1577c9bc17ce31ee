package chaos

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

const (
	// forcedRoundTrip is how far apart the nodes believe they are, with Config.ForceOverlap.
	forcedRoundTrip = 10 * time.Millisecond
	// overlapsFromLinkDelay is a Config.LinkDelay at which the nodes are surely distant.
	overlapsFromLinkDelay = 500 * time.Microsecond
	overlapPollInterval   = 500 * time.Millisecond
)

var overlapMetric = regexp.MustCompile(`(?m)^onced_overlapping_entries_total (\S+)$`)

// overlapCounter has the last value that each process has reported. A release before 0.8.0 reports none.
// Only one goroutine uses it at a time.
type overlapCounter map[*localcluster.Process]int

func (c Config) expectsOverlap() bool { return c.ForceOverlap || c.LinkDelay >= overlapsFromLinkDelay }

// countOverlappingEntries polls the nodes until ctx ends. A killed node takes its last counts with it.
func (r *runner) countOverlappingEntries(ctx context.Context) {
	r.overlaps = overlapCounter{}
	for r.expectsOverlap() && sleepCtx(ctx, overlapPollInterval) == nil {
		for _, n := range r.env.nodes.All {
			if process := n.process(); n.running() && !process.Paused() {
				if metrics, err := r.env.nodes.httpGet(ctx, n, "/metrics"); err == nil && n.process() == process {
					r.overlaps.record(process, metrics)
				}
			}
		}
	}
}

func (c overlapCounter) record(process *localcluster.Process, metrics []byte) {
	if found := overlapMetric.FindSubmatch(metrics); found != nil {
		entries, _ := strconv.ParseFloat(string(found[1]), 64)
		c[process] = int(entries)
	}
}

// checkOverlap fails a run of distant nodes in which no entries have overlapped, for it says nothing about them.
func (r *runner) checkOverlap() {
	for _, entries := range r.overlaps {
		r.report.OverlappingEntries += entries
	}
	if r.report.OverlappingEntries == 0 && (len(r.overlaps) > 0 || r.ForceOverlap) {
		r.report.addFailure("no log entry was under way beside another: distant nodes need feature level 8, and more calls at once")
	}
}
