package peers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/onced/onced/internal/bench"
)

// language is a program that calls the cluster with one of its clients, or a rival. It gets
// a scriptJob as its argument. It prints a phase after its warm-up, and another after
// the measured time. It fails at the first error or wrong answer.
type language struct{ script }

type scriptJob struct {
	Guard    string    `json:"guard"`
	Redis    string    `json:"redis"` // its address, for a rival
	Callers  int       `json:"callers"`
	Threads  bool      `json:"threads"`  // each caller is a thread
	Replayed int       `json:"replayed"` // keys for each caller; 0: every key is fresh
	Padding  string    `json:"padding"`  // follows the key in a response
	Phases   []float64 `json:"phases"`   // in seconds
}

type phase struct {
	Seconds, CPUSeconds float64
	LatenciesMs         []float64
}

func (l *language) begin(ctx context.Context, dir string) (err error) {
	switch {
	case l.guard != byOnced:
		return l.install(ctx)
	case l.kind == golang:
		l.built = filepath.Join(dir, "callers")
		_, err = runIn(ctx, l.clients, "go", "build", "-buildvcs=false", "-o", l.built, l.path("tools/bench/peers/gocallers/main.go"))
	default:
		_, err = exec.LookPath(l.interpreter())
	}
	return err
}

func (l *language) end() {} // each run ends its program

func (l *language) pids() []int {
	if l.guard != byOnced {
		return l.store.pids()
	}
	return l.cluster.pids()
}

func (l *language) run(ctx context.Context, j job) (*bench.Result, error) {
	j.warmup *= l.kind.warmups
	ctx, cancel := context.WithTimeout(ctx, j.warmup+j.measured+2*time.Minute) // a program that hangs is an error
	defer cancel()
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
	if err := errors.Join(cmd.Wait(), err); err != nil {
		return nil, fmt.Errorf("its program: %w", cmp.Or(ctx.Err(), err))
	}
	return last.result(), nil
}

func (l *language) command(ctx context.Context, j job) (*exec.Cmd, error) {
	asked := scriptJob{
		Guard: l.guard, Redis: l.store.address, Callers: j.callers, Threads: j.work == guardThreads,
		Padding: padding, Phases: []float64{j.warmup.Seconds(), j.measured.Seconds()},
	}
	if j.work.replays() {
		asked.Replayed = replayedKeys
	}
	line, env, err := l.invocation(ctx, "callers", asked)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Env, cmd.Stderr = append(cleanEnvironment(), env...), os.Stderr
	return cmd, nil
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
