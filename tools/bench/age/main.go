// Command benchage lets three nodes age: their data turns over many times, and disk and
// memory must stay flat. scripts/bench.sh age runs it, and provides the small disks.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/docblock"
	"github.com/onced/onced/internal/localcluster"
)

const (
	nodes     = 3
	away      = nodes - 1 // the node that is killed
	ttl       = 10 * time.Second
	retention = 5 * time.Second
	turnover  = int((ttl + retention) / time.Second) // in samples
	awayFor   = 3 * turnover                         // longer than the log reaches back
)

var (
	onced     = flag.String("onced", "bin/onced", "the program")
	dir       = flag.String("dir", "", "folder with the disks n1, n2 and n3")
	document  = flag.String("document", "", "page that gets the figures, with the plot in images/ beside it")
	turnovers = flag.Int("turnovers", 20, "how often all data is replaced; at least 16")
	rate      = flag.Int("rate", 100, "guarded operations a second")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "benchage:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if *dir == "" || *turnovers < 16 || *rate < 1 {
		return errors.New("it takes -dir, at least 16 -turnovers, and a -rate of at least 1")
	}
	plan, err := localcluster.FreePlan(*dir, nodes)
	if err != nil {
		return err
	}
	c := &cluster{Plan: plan}
	defer c.kill()
	if err := c.found(ctx); err != nil {
		return err
	}
	l, err := startLoad(ctx, c.URLs(), *rate)
	if err != nil {
		return err
	}
	samples, err := c.age(ctx, l, *turnovers*turnover)
	if err := errors.Join(err, l.stop(), c.Ready()); err != nil {
		return err
	}
	table, uneven := judge(samples)
	text := fmt.Sprintf("Measured %s: %d turnovers in %d s, %d guarded operations, none failed.\n\n%s",
		time.Now().Format(time.DateOnly), *turnovers, len(samples), l.done, table)
	fmt.Print(text)
	if *document == "" {
		return uneven
	}
	picture := filepath.Join(filepath.Dir(*document), "images", "ageing.svg")
	return errors.Join(uneven, os.WriteFile(picture, plot(samples), 0o644), docblock.Bench.Write(*document, "age", text))
}

type cluster struct {
	*localcluster.Plan
	running [nodes]*localcluster.Process // nil: away
}

func (c *cluster) found(ctx context.Context) error {
	for i := range nodes {
		c.Nodes[i].Data = filepath.Join(c.Nodes[i].Data, "data")
		if err := c.start(i); err != nil {
			return err
		}
	}
	if err := localcluster.Await(ctx, time.Minute, c.Ready, c.running[:]...); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, *onced, "ns", "set", "default", "--endpoints", c.URLs()[0], "--redact", "false",
		"--ttl", ttl.String(), "--retention", retention.String(), "--max-response-bytes", fmt.Sprint(largest)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("onced ns set: %w: %s", err, out)
	}
	return nil
}

func (c *cluster) start(i int) (err error) {
	disk := filepath.Join(c.Dir, c.Nodes[i].ID)
	args := c.Args(i, "--backup-dir", filepath.Join(disk, "backups"), "--backup-every", "20s", "--backup-keep", "3")
	c.running[i], err = localcluster.StartLogged(disk+".log", exec.Command(*onced, args...))
	return err
}

func (c *cluster) kill() {
	for _, p := range c.running {
		if p != nil {
			p.Kill()
		}
	}
}

// age takes a sample each second. From the middle on, one node is away for a while.
func (c *cluster) age(ctx context.Context, l *load, seconds int) (samples []sample, err error) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for i := 0; i < seconds && err == nil; i++ {
		<-tick.C
		switch i {
		case seconds / 2:
			c.running[away].Kill()
			c.running[away] = nil
		case seconds/2 + awayFor:
			err = c.start(away)
		}
		s := sample{p99: l.p99()}
		err = errors.Join(err, c.measure(&s), ctx.Err())
		samples = append(samples, s)
		if (i+1)%turnover == 0 {
			fmt.Fprintf(os.Stderr, "%4d s: disk %.0f MB, memory %.0f MB, p99 %.0f ms\n", i+1, s.disk, s.memory, s.p99)
		}
	}
	return samples, err
}

func (c *cluster) measure(s *sample) error {
	for i, p := range c.running {
		space, err := storage.SpaceOf(c.Nodes[i].Data)
		if err != nil {
			return err
		}
		if s.disk[i] = float64(space.Total-space.Free) / 1e6; p == nil {
			continue
		}
		var size, resident int
		pages, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.Pid()))
		if err == nil {
			_, err = fmt.Sscan(string(pages), &size, &resident)
		}
		if err := errors.Join(p.Ended(), err); err != nil {
			return err
		}
		s.memory[i] = float64(resident*os.Getpagesize()) / 1e6
	}
	return nil
}
