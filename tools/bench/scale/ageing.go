package scale

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/host"
	"github.com/onced/onced/tools/bench/table"
)

const (
	ageNodes           = 3
	killedNode         = ageNodes - 1 // the node that is killed
	ageTTL             = 10 * time.Second
	ageRetention       = 5 * time.Second
	ageRate            = 100 // guarded operations a second
	turnovers          = 20
	samplesPerTurnover = int((ageTTL + ageRetention) / time.Second) // in samples
	downtimeSamples    = 3 * samplesPerTurnover

	// The responses have each power of two from smallest to largest equally often.
	responseSizes    = 13
	smallestResponse = 64
	largestResponse  = smallestResponse << (responseSizes - 1)
)

// measureAgeing lets the data of three nodes turn over many times. Disk and memory must stay flat.
func (r *runner) measureAgeing(ctx context.Context) error {
	c, err := r.startAgeingCluster(ctx)
	if err != nil {
		return err
	}
	shared, err := client.New(client.WithEndpoints(c.urls()...), client.WithNamespace(client.DefaultNamespace))
	if err != nil {
		return err
	}
	defer shared.Close()

	var count atomic.Int64
	operate := func(ctx context.Context) (int, error) { return 1, runAgeingOperation(ctx, shared, int(count.Add(1))) }
	var samples []ageingSample
	load := bench.Load{Clients: 256, Rate: ageRate, Start: sameOpForAll(operate)}
	calls, err := runLoadDuring(ctx, load, func(ctx context.Context) (err error) {
		samples, err = r.sampleAgeing(ctx, c)
		return err
	})
	if err := errors.Join(err, calls.firstFailure(), c.Ready()); err != nil {
		return err
	}

	for i := range samples {
		second := timeSpan{samples[i].at.Add(-time.Second), samples[i].at}
		took, _, _ := calls.splitLatencies([]timeSpan{second})
		samples[i].p99 = ms(table.Quantile(took, 0.99))
	}

	uneven := judgeAgeing(samples, &r.table)
	r.table.add("guarded operations", float64(len(calls.all)), whole,
		fmt.Sprintf("%d turnovers in %d s; none failed", turnovers, len(samples)))
	if r.Document != "" {
		err = os.WriteFile(filepath.Join(filepath.Dir(r.Document), "images", "ageing.svg"),
			ageChart(samples).svg(), 0o644)
	}
	return errors.Join(uneven, err)
}

// startAgeingCluster starts three nodes, each with its data and its backups on a disk of its own.
func (r *runner) startAgeingCluster(ctx context.Context) (*cluster, error) {
	if r.Disks == "" {
		return nil, errors.New("it needs --disks, which scripts/bench.sh age provides")
	}
	c, err := r.planClusterIn(r.Disks, ageNodes)
	if err != nil {
		return nil, err
	}
	for _, n := range c.Members {
		disk := n.Data
		n.Data = filepath.Join(disk, "data")
		backups := filepath.Join(disk, "backups")
		n.Arguments = append(n.Arguments, "--data-dir", n.Data,
			"--backup-dir", backups, "--backup-every", "20s", "--backup-keep", "3")
		if err := errors.Join(os.RemoveAll(n.Data), os.RemoveAll(backups)); err != nil {
			return nil, err
		}
	}
	if err := c.Start(ctx, c.Members...); err != nil {
		return nil, err
	}
	return c, c.runOnced(ctx, "ns", "set", "default", "--endpoints", c.Members[0].URL, "--redact", "false",
		"--ttl", ageTTL.String(), "--retention", ageRetention.String(), "--keep-forever=false",
		"--max-response-bytes", fmt.Sprint(largestResponse))
}

// runAgeingOperation runs a new key, and repeats every tenth.
func runAgeingOperation(ctx context.Context, c *client.Client, i int) error {
	noise := make([]byte, smallestResponse<<(i%responseSizes)*3/4)
	_, _ = rand.Read(noise)
	o := operation{key: "age-" + rand.Text(), result: base64.StdEncoding.EncodeToString(noise)[len(`""`):]}
	err := o.call(ctx, c, 1)
	if err != nil || i%10 != 0 {
		return err
	}
	return o.call(ctx, c, 0)
}

// sampleAgeing takes a sample each second. From the middle on, one node is away for a while.
func (r *runner) sampleAgeing(ctx context.Context, c *cluster) (samples []ageingSample, err error) {
	const length = turnovers * samplesPerTurnover
	tick := time.Tick(time.Second)
	for i := 0; i < length && err == nil; i++ {
		s := ageingSample{at: <-tick}
		switch i {
		case length / 2:
			c.Members[killedNode].Kill()
			c.Members[killedNode].Process = nil
		case length/2 + downtimeSamples:
			err = c.Begin(c.Members[killedNode])
		}
		err = errors.Join(err, s.measure(c), ctx.Err())
		samples = append(samples, s)
		if (i+1)%samplesPerTurnover == 0 {
			r.logf("age: disk %.0f MB, memory %.0f MB", s.disk, s.memory)
		}
	}
	return samples, err
}

func (s *ageingSample) measure(c *cluster) error {
	for i, n := range c.Members {
		space, err := storage.SpaceOf(n.Data)
		if err != nil {
			return err
		}
		s.disk[i] = float64(space.Total-space.Free) / 1e6
		if n.Process == nil {
			continue
		}
		resident, _, err := host.Memory(n.Pid())
		if err := errors.Join(n.Ended(), err); err != nil {
			return err
		}
		s.memory[i] = resident / 1e6
	}
	return nil
}
