// Command benchrelease compares the throughput of two builds for small records. Each has a
// cluster of three nodes, and they get the same load in turn. scripts/bench.sh release
// runs it.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
)

var (
	onced    = flag.String("onced", "bin/onced", "this build")
	released = flag.String("released", "", "the build to compare it with")
	rounds   = flag.Int("rounds", 9, "measurements of each build and workload")
	length   = flag.Duration("for", 3*time.Second, "length of each")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "benchrelease:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if *released == "" || *rounds < 1 {
		return errors.New("it takes -released, and at least one of -rounds")
	}
	dir, err := os.MkdirTemp("", "onced-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var endpoints [2]string
	for side, program := range []string{*released, *onced} {
		plan, err := localcluster.FreePlan(filepath.Join(dir, fmt.Sprint(side)), 3)
		if err != nil {
			return err
		}
		var nodes []*localcluster.Process
		for i, n := range plan.Nodes {
			p, err := localcluster.StartLogged(plan.Dir+n.ID+".log", exec.Command(program, plan.Args(i)...))
			if err != nil {
				return err
			}
			defer p.Kill()
			nodes = append(nodes, p)
		}
		if err := localcluster.Await(ctx, time.Minute, plan.Ready, nodes...); err != nil {
			return err
		}
		endpoints[side] = strings.Join(plan.URLs(), ",")
	}
	fmt.Println("This build against the release: the median of the rounds (the least to the most).")
	return errors.Join(compare(ctx, "lifecycle", endpoints), compare(ctx, "replay", endpoints))
}

func compare(ctx context.Context, workload string, endpoints [2]string) error {
	var speed, cost []float64
	for round := range *rounds {
		var got [2]bench.Result
		for _, side := range []int{round % 2, 1 - round%2} {
			cmd := exec.CommandContext(ctx, *onced, "bench", workload, "--endpoints", endpoints[side], "--for", length.String(), "--warmup", "500ms", "-o", "json")
			if workload == "replay" {
				cmd.Args = append(cmd.Args, "--keys", "2000")
			}
			cmd.Stderr = os.Stderr
			out, err := cmd.Output()
			if err == nil {
				err = json.Unmarshal(out, &got[side])
			}
			if err != nil {
				return fmt.Errorf("onced bench %s: %w", workload, err)
			}
		}
		speed, cost = append(speed, got[1].OpsPerSecond/got[0].OpsPerSecond), append(cost, got[1].ServerCpuUs/got[0].ServerCpuUs)
	}
	fmt.Printf("%-9s  throughput %s, processor time of the nodes for each %s\n", workload, spread(speed), spread(cost))
	return nil
}

func spread(ratios []float64) string {
	slices.Sort(ratios)
	n := len(ratios)
	return fmt.Sprintf("%.2fx (%.2f to %.2f)", (ratios[(n-1)/2]+ratios[n/2])/2, ratios[0], ratios[n-1])
}
