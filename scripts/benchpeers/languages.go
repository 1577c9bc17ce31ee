package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/internal/bench"
)

// language is the cluster as a program in another language calls it. The program gets
// a scriptJob as its argument. It prints a phase after its warm-up, and another after
// the measured time. It fails at the first error or wrong answer.
type language struct {
	name, settings      string
	interpreter, script string
	warmups             float64 // times the usual warm-up
	root                string  // of the repository
	cluster             *onced
}

type scriptJob struct {
	Callers  int       `json:"callers"`
	Replayed int       `json:"replayed"` // keys for each caller; 0: every key is fresh
	Padding  string    `json:"padding"`  // follows the key in a response
	Phases   []float64 `json:"phases"`   // in seconds
}

type phase struct {
	Seconds, CPUSeconds float64
	LatenciesMs         []float64
}

func (l *language) begin(context.Context, string) error {
	_, err := exec.LookPath(l.interpreter)
	return err
}

func (l *language) end() {} // each run ends its program

func (l *language) pids() []int { return l.cluster.pids() }

func (l *language) facts() facts {
	said, _ := output(l.interpreter, "--version")
	return facts{l.name, strings.TrimPrefix(version(said, "Python"), "v"), l.settings}
}

func (l *language) run(ctx context.Context, j job) (*bench.Result, error) {
	cmd, err := l.command(ctx, j)
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var last phase
	phases := json.NewDecoder(out)
	for i := 0; i < 2 && err == nil; i++ {
		if err = phases.Decode(&last); err == nil {
			err = j.mark()
		}
	}
	out.Close()
	if err := cmp.Or(cmd.Wait(), err); err != nil {
		return nil, fmt.Errorf("%s: %w", l.script, err)
	}
	return last.result(), nil
}

func (l *language) command(ctx context.Context, j job) (*exec.Cmd, error) {
	urls, err := l.cluster.endpoints(ctx)
	if err != nil {
		return nil, err
	}
	asked := scriptJob{Callers: j.callers, Padding: padding, Phases: []float64{l.warmups * j.warmup.Seconds(), j.measured.Seconds()}}
	if j.work.replays() {
		asked.Replayed = replayedKeys
	}
	arg, err := json.Marshal(asked)
	cmd := exec.CommandContext(ctx, l.interpreter, filepath.Join("scripts", "benchpeers", l.script), string(arg))
	cmd.Dir, cmd.Stderr = l.root, os.Stderr
	cmd.Env = append(cleanEnvironment(), "ONCED_ENDPOINTS="+strings.Join(urls, ","), "PYTHONPATH=clients/python")
	return cmd, err
}

func (p phase) result() *bench.Result {
	sorted := slices.Sorted(slices.Values(p.LatenciesMs))
	n := len(sorted)
	if n == 0 {
		return &bench.Result{}
	}
	return &bench.Result{
		Operations: int64(n), OpsPerSecond: float64(n) / p.Seconds, ClientCpuUs: p.CPUSeconds * 1e6 / float64(n),
		LatencyMs: bench.Latency{P50: sorted[n/2], P99: sorted[n*99/100]},
	}
}
