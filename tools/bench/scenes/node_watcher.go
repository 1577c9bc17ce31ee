package scenes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"sync"
	"time"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/host"
)

const (
	probeTimeout = time.Second // as Kubernetes has by default
	probeEvery   = time.Second
	statusEvery  = 3 * time.Second
	filesEvery   = 200 * time.Millisecond
)

// nodeWatcher has what an operator saw of the nodes.
type nodeWatcher struct {
	mu   sync.Mutex
	seen runResult
}

// watchNodes probes each node and asks it for its status, until stop is called. That notes the
// figures, with the peaks of memory and open files.
func (tb *testbed) watchNodes(ctx context.Context) (stop func(runResult) error) {
	w := &nodeWatcher{seen: runResult{probesFailed: 0, statusFailed: 0}}
	watching, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	repeat := func(every time.Duration, poll func()) {
		all.Go(func() {
			for more := true; more; {
				next := time.Now().Add(every)
				poll()
				more = surge.Sleep(watching, time.Until(next)) == nil
			}
		})
	}

	for _, m := range tb.nodes.Members {
		repeat(probeEvery,
			func() { w.check(probesFailed, slowestProbe, func() error { return tb.probeReadiness(ctx, m) }) })
		repeat(statusEvery,
			func() { w.check(statusFailed, slowestStatus, func() error { return tb.runStatusCommand(ctx, m) }) })
		repeat(filesEvery, func() {
			files, _ := host.OpenFiles(m.Pid()) // a node that has ended fails at its memory below
			w.recordPeak(peakFiles, files)
		})
	}

	return func(res runResult) (errs error) {
		cancel()
		all.Wait()
		for _, m := range tb.nodes.Members {
			_, peak, err := host.Memory(m.Pid())
			errs = errors.Join(errs, err, m.Ended())
			w.recordPeak(peakMemory, peak/(1<<20))
		}
		for f, v := range w.seen {
			res[f] = v
		}
		return errs
	}
}

func (w *nodeWatcher) recordPeak(f figure, v float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen[f] = max(w.seen[f], v)
}

// check times a call, and counts it if it fails. It prints the first failure.
func (w *nodeWatcher) check(failed, slowest figure, call func() error) {
	began := time.Now()
	err := call()
	w.recordPeak(slowest, milliseconds(time.Since(began)))
	if err == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[failed] == 0 {
		logf("  the first of the %s: %v", failed, err)
	}
	w.seen[failed]++
}

// probeReadiness asks a node whether it is ready, on a new connection.
func (tb *testbed) probeReadiness(ctx context.Context, m *localcluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.URL+"/readyz", nil)
	if err != nil {
		return err
	}
	res, err := tb.nodes.Client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", m.ID, res.Status, body)
	}
	return err
}

// runStatusCommand runs onced status at one node.
func (tb *testbed) runStatusCommand(ctx context.Context, m *localcluster.Member) error {
	cmd := exec.CommandContext(ctx, tb.build.onced, "status", "--endpoints", m.URL, "--ca-file", tb.nodes.CAFile)
	cmd.Env = append(localcluster.CleanEnvironment(), "ONCED_TOKEN="+tb.nodes.Token)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, said)
	}
	return nil
}
