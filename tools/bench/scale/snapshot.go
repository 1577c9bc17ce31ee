package scale

import (
	"bufio"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/tools/bench/table"
)

// snapshotOften makes a node take a snapshot at each of raft's checks, every 15 to 30
// s.
const snapshotOften = "64"

// snapshots restarts the cluster with a low snapshot threshold and a steady load. It
// reports how long snapshots took to write, and how they affected calls.
func (r *runner) snapshots(ctx context.Context, g *grown) error {
	c := g.c
	r.say("growth: snapshots at %s", sized(g.size))
	c.Kill()
	c.Flags = append(c.Flags, "--snapshot-threshold", snapshotOften)
	if err := c.Start(ctx, c.Members...); err != nil {
		return err
	}
	before, err := c.applied(ctx, "other") // the log after the snapshot, read at the start
	if err != nil {
		return err
	}
	since := time.Now()
	k, err := r.beside(ctx, c, func(ctx context.Context) error { return pause(ctx, r.steady) })
	if err != nil {
		return err
	}
	var written []float64
	var spans []span
	for _, n := range c.Members {
		w, err := snapshotWrites(filepath.Join(n.Data, "snapshots"), since)
		if err != nil {
			return err
		}
		written = append(written, w...)
		s, err := snapshotSpans(n.Log, since)
		if err != nil {
			return err
		}
		spans = append(spans, s...)
	}
	if len(written) == 0 {
		r.say("growth: no snapshot was written meanwhile")
		return nil
	}
	slowest := table.Quantile(written, 1)
	what := fmt.Sprintf("writing a snapshot of %s, synced", sized(g.size))
	note := fmt.Sprintf("median of %d on three nodes, some at the same time; worst %s", len(written), number(slowest, seconds))
	r.table.add(what, table.Median(written), seconds, note)
	during, beside, failed := k.split(spans)
	if failed > 0 {
		r.say("growth: %d calls failed beside snapshots", failed)
	}
	what = fmt.Sprintf("snapshots of %s", sized(g.size))
	entries, err := c.applied(ctx, "other")
	if err != nil {
		return err
	}
	entries.add(before, -1)
	note = fmt.Sprintf("at most; of %.0f log entries, on three nodes", entries[math.Inf(1)])
	r.table.add(what+": p99 of applying an entry", 1000*entries.quantile(0.99), milliseconds, note)
	r.table.add(what+": worst", 1000*entries.quantile(1), milliseconds, note)
	r.stall(what, during, beside)
	return nil
}

// applied returns, for all nodes together, how long entries took to apply since each
// node's start.
func (c *cluster) applied(ctx context.Context, entry string) (applied, error) {
	all := applied{}
	for _, n := range c.Members {
		m, err := scrape(ctx, n.URL)
		if err != nil {
			return nil, err
		}
		all.add(m.applied(entry), 1)
	}
	return all, nil
}

// stall adds how an event affected guarded operations: how much slower the slow calls
// were than the slow calls without it, and how much slower the slowest call was than a
// typical one.
func (r *runner) stall(what string, during, beside []time.Duration) {
	with, without := ms(table.Quantile(during, 0.99)), ms(table.Quantile(beside, 0.99))
	// A baseline that is far slower than the event was disturbed, and the difference says nothing.
	if without <= 2*with {
		r.table.add(what+": p99 of guarded operations added", max(0, with-without), milliseconds,
			fmt.Sprintf("%s instead of %s; %d a second over all nodes, %d beside it", number(with, milliseconds), number(without, milliseconds), besideRate, len(during)))
	}
	worst, usual := ms(table.Quantile(during, 1)), ms(table.Median(beside))
	r.table.add(what+": worst guarded operation, less a usual one", max(0, worst-usual), milliseconds,
		fmt.Sprintf("%s; usual %s, worst without %s", number(worst, milliseconds), number(usual, milliseconds), number(ms(table.Quantile(beside, 1)), milliseconds)))
}

// snapshotWrites returns, in seconds, how long each later snapshot of a node took. raft
// names the directory TERM-INDEX-MILLISECONDS at the start, and writes and syncs
// meta.json at the end.
func snapshotWrites(dir string, since time.Time) (took []float64, err error) {
	metas, err := filepath.Glob(filepath.Join(dir, "*", "meta.json"))
	if err != nil {
		return nil, err
	}
	for _, meta := range metas {
		name := filepath.Base(filepath.Dir(meta))
		unix, err := strconv.ParseInt(name[strings.LastIndexByte(name, '-')+1:], 10, 64)
		if err != nil {
			continue // unfinished snapshots end in .tmp
		}
		info, err := os.Stat(meta)
		if err != nil {
			continue // already replaced by a newer one
		}
		if began := time.UnixMilli(unix); began.After(since) {
			took = append(took, info.ModTime().Sub(began).Seconds())
		}
	}
	return took, nil
}

// snapshotSpans reads from a node's log when it was busy with later snapshots, from the
// start of each to the end of the log's compaction.
func snapshotSpans(log string, since time.Time) (spans []span, err error) {
	f, err := os.Open(log)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var from time.Time
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		line := lines.Text()
		begins, ends := strings.Contains(line, `msg="starting snapshot up to"`), strings.Contains(line, `msg="snapshot complete up to"`)
		if !begins && !ends {
			continue
		}
		at, err := logTime(line)
		if err != nil {
			return nil, err
		}
		switch {
		case begins:
			from = at
		case !from.IsZero() && from.After(since):
			spans = append(spans, span{from, at})
		}
	}
	return spans, lines.Err()
}

// logTime parses time=2026-11-30T22:18:33.908Z at the start of a line.
func logTime(line string) (time.Time, error) {
	text, _, _ := strings.Cut(strings.TrimPrefix(line, "time="), " ")
	return time.Parse(time.RFC3339Nano, text)
}
