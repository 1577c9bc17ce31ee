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

// watch has what an operator saw of the nodes.
type watch struct {
	mu   sync.Mutex
	seen result
}

// watchNodes probes each node and asks it for its status, until stop is called. That notes the
// figures, with the peaks of memory and open files.
func (s *stage) watchNodes(ctx context.Context) (stop func(result) error) {
	w := &watch{seen: result{probesFailed: 0, statusFailed: 0}}
	watching, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	repeat := func(every time.Duration, look func()) {
		all.Go(func() {
			for more := true; more; {
				next := time.Now().Add(every)
				look()
				more = surge.Pause(watching, time.Until(next)) == nil
			}
		})
	}

	for _, m := range s.nodes.Members {
		repeat(probeEvery, func() { w.check(probesFailed, slowestProbe, func() error { return s.probe(ctx, m) }) })
		repeat(statusEvery, func() { w.check(statusFailed, slowestStatus, func() error { return s.status(ctx, m) }) })
		repeat(filesEvery, func() {
			files, _ := host.OpenFiles(m.Pid()) // a node that has ended fails at its memory below
			w.raise(peakFiles, files)
		})
	}

	return func(res result) (errs error) {
		cancel()
		all.Wait()
		for _, m := range s.nodes.Members {
			_, peak, err := host.Memory(m.Pid())
			errs = errors.Join(errs, err, m.Ended())
			w.raise(peakMemory, peak/(1<<20))
		}
		for f, v := range w.seen {
			res[f] = v
		}
		return errs
	}
}

func (w *watch) raise(f figure, v float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen[f] = max(w.seen[f], v)
}

// check times a call, and counts it if it fails. It prints the first failure.
func (w *watch) check(failed, slowest figure, call func() error) {
	began := time.Now()
	err := call()
	w.raise(slowest, milliseconds(time.Since(began)))
	if err == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[failed] == 0 {
		say("  the first of the %s: %v", failed, err)
	}
	w.seen[failed]++
}

// probe asks a node whether it is ready, on a new connection.
func (s *stage) probe(ctx context.Context, m *localcluster.Member) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.URL+"/readyz", nil)
	if err != nil {
		return err
	}
	res, err := s.nodes.Client.Do(req)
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

// status runs onced status at one node.
func (s *stage) status(ctx context.Context, m *localcluster.Member) error {
	cmd := exec.CommandContext(ctx, s.build.onced, "status", "--endpoints", m.URL, "--ca-file", s.nodes.CAFile)
	cmd.Env = append(localcluster.CleanEnvironment(), "ONCED_TOKEN="+s.nodes.Token)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, said)
	}
	return nil
}
