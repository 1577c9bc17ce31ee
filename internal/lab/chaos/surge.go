package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/onced/onced/internal/lab/cgroup"
	"github.com/onced/onced/internal/lab/surge"
)

// Surge adds the load of package surge to a run, beside its workload. The nodes then have their
// default timeouts.
type Surge struct {
	Rate     int // orders a second; 0: there is no such load
	Clients  int // of the Go library
	Gateways int
	Plain    int     // more orders a second, from plain HTTP callers
	Cores    float64 // of each node; 0: no limit. A limit needs root
}

// Flags returns the flags of onced-chaos that repeat s, each after a space.
func (s Surge) Flags() string {
	if s.Rate == 0 {
		return ""
	}
	return fmt.Sprintf(" --surge %d --surge-clients %d --surge-gateways %d --surge-plain %d --cores %g",
		s.Rate, s.Clients, s.Gateways, s.Plain, s.Cores)
}

// SurgeReport has the results of that load.
type SurgeReport struct {
	surge.Verdict
	Orders      int   `json:"orders"`
	FailedCalls int   `json:"failedCalls"`
	LateMs      int64 `json:"lateMs"`     // p99 of how late the callers were
	RecoveryMs  int64 `json:"recoveryMs"` // the longest, from when all nodes were ready after a fault
}

func (s *SurgeReport) String() string {
	return fmt.Sprintf("orders=%d failed_calls=%d double=%d lost=%d unsettled=%d lost_leases=%d late_ms=%d",
		s.Orders, s.FailedCalls, s.Double, s.Lost, s.Unsettled, s.LostLeases, s.LateMs)
}

const (
	surgeNamespace       = "surge"
	plainNamespace       = "surge-plain"
	plainServices        = 20
	surgeJobs            = 4
	surgeRecoveryTimeout = 20 * time.Second // after the end of a fault
)

// surgeLoad is a load of a run with a Surge.
type surgeLoad struct {
	*surge.Load
	cluster  surge.Cluster
	report   *SurgeReport
	settles  bool // its callers leave no key pending or uncertain
	rate     int  // orders a second
	from, to time.Time
}

// minRateForReplays is the rate at which about 30 duplicates are sent within successTimeout.
const minRateForReplays = 20

func (s *surgeLoad) begin(rate int) { s.rate, s.from = rate, s.SetRate(float64(rate)) }

func (s *surgeLoad) successes() Successes {
	name := strings.ReplaceAll(s.cluster.Namespace, "-", "_")
	orders, replays := s.CountSuccesses()
	all := Successes{{name + "_order", orders}}
	if s.rate >= minRateForReplays {
		all = append(all, Success{name + "_replay", replays})
	}
	return all
}

// prepareForSurge gives the nodes their default timeouts, and each a control group without a limit.
func (r *runner) prepareForSurge(all []*Node) error {
	for _, n := range all {
		n.defaultTimeouts = true
		if r.Surge.Cores == 0 {
			continue
		}
		g, err := cgroup.New("cpu")
		if err != nil {
			return fmt.Errorf("--cores needs root and control groups: %w", err)
		}
		n.cpuGroup = g
		r.closers = append(r.closers, g.Remove)
	}
	return nil
}

func (r *runner) limitNodeCores(cores float64) (err error) {
	for _, n := range r.env.nodes.allWithSpare() {
		if n.cpuGroup != nil {
			err = errors.Join(err, n.cpuGroup.SetCores(cores))
		}
	}
	return err
}

// startSurge connects the callers, limits the nodes, and lets the orders begin.
func (r *runner) startSurge(ctx context.Context) error {
	if r.Surge.Rate == 0 {
		return nil
	}

	s, err := r.addSurgeNamespaceAndLoad(ctx, surgeNamespace)
	if err != nil {
		return err
	}
	s.settles = true

	callers := []string{r.Program, "callers"}
	if err := s.StartClients(ctx, s.cluster, callers, r.Surge.Clients); err != nil {
		return err
	}
	if r.Surge.Gateways > 0 {
		if _, err := s.StartGateways(ctx, s.cluster, callers, r.Binary, r.Surge.Gateways); err != nil {
			return err
		}
	}

	if err := s.WarmUpClients(ctx); err != nil {
		return err
	}
	if err := s.StartJobs(ctx, surgeJobs); err != nil {
		return err
	}
	if err := r.startPlainCallers(ctx); err != nil {
		return err
	}

	r.report.Surge = s.report
	s.begin(r.Surge.Rate)
	return r.limitNodeCores(r.Surge.Cores)
}

// startPlainCallers starts a load in a namespace of its own, because plain callers give up, and
// may leave keys for an operator.
func (r *runner) startPlainCallers(ctx context.Context) error {
	if r.Surge.Plain == 0 {
		return nil
	}
	s, err := r.addSurgeNamespaceAndLoad(ctx, plainNamespace)
	if err != nil {
		return err
	}
	if err := s.StartClients(ctx, s.cluster, []string{r.Program, "callers", "--plain"}, plainServices); err != nil {
		return err
	}
	if err := s.WarmUpClients(ctx); err != nil {
		return err
	}
	r.report.Plain = s.report
	s.begin(r.Surge.Plain)
	return nil
}

// addSurgeNamespaceAndLoad creates a namespace, and a load for it that has no clients yet.
func (r *runner) addSurgeNamespaceAndLoad(ctx context.Context, namespace string) (*surgeLoad, error) {
	nodes := r.env.nodes
	s := &surgeLoad{Load: surge.New(r.Seed + uint64(len(r.surges))), cluster: r.surgeCluster(namespace), report: &SurgeReport{}}
	r.surges = append(r.surges, s)
	return s, nodes.httpPut(ctx, nodes.All[0], "/v1/namespaces/"+namespace, `{"retention":"168h"}`)
}

func (r *runner) surgeCluster(namespace string) surge.Cluster {
	nodes := r.env.nodes
	c := surge.Cluster{
		CAFile: filepath.Join(nodes.All[0].tlsDir, "ca.crt"), Token: clusterToken, Namespace: namespace, Dir: r.Dir,
		AdminToken: clusterToken, HTTP: &http.Client{Timeout: 10 * time.Second, Transport: nodes.http.Transport},
	}
	for _, n := range nodes.All {
		c.Endpoints = append(c.Endpoints, n.url(""))
	}
	if nn, ok := r.env.network.(*netnsNetwork); ok {
		c.CommandPrefix = []string{"nsenter", "--net=/var/run/netns/" + nn.namespace(len(nodes.allWithSpare())), "--"}
	}
	return c
}

// awaitSurgeRecovery returns an error unless the orders succeed promptly again.
func (r *runner) awaitSurgeRecovery(ctx context.Context) error {
	from := time.Now()
	for _, s := range r.surges {
		took, recovered := s.AwaitRecovery(ctx, from, surgeRecoveryTimeout)
		s.report.RecoveryMs = max(s.report.RecoveryMs, took.Milliseconds())
		if !recovered {
			return fmt.Errorf("orders in %s still failed or were slow %v later; the commonest error, %s",
				s.cluster.Namespace, surgeRecoveryTimeout, s.CommonestError())
		}
	}
	return nil
}

// stopSurge stops the orders, gives the clients time to settle their keys, and ends them.
func (r *runner) stopSurge(ctx context.Context) {
	for _, s := range r.surges {
		s.to = s.SetRate(0)
	}
	var err error
	for _, s := range r.surges {
		err = errors.Join(err, s.Drain(ctx))
		if s.settles {
			err = errors.Join(err, s.cluster.AwaitSettled(ctx))
		}
		s.Close()
	}
	if err := errors.Join(err, r.limitNodeCores(0)); err != nil {
		r.report.addFailure("the surge: %v", err)
	}
}

// auditSurge compares the effects with the keys in the cluster.
func (r *runner) auditSurge(ctx context.Context) (errs error) {
	for _, s := range r.surges {
		all := s.FiguresBetween(s.from, s.to)
		s.report.Orders, s.report.FailedCalls, s.report.LateMs = all.Orders, all.Failed, all.Late.Milliseconds()
		verdict, err := s.Audit(ctx, s.cluster)
		s.report.Verdict = verdict
		if s.settles && verdict.Unsettled > 0 {
			err = fmt.Errorf("%d keys of the surge need an operator, although no caller died", verdict.Unsettled)
		}
		errs = errors.Join(errs, err, verdict.Err())
	}
	return errs
}

// checkSurgeCalls fails a cell if a call failed for an order that was due in the span.
func (cr *cellRun) checkSurgeCalls(from, to time.Time) {
	for _, s := range cr.surges {
		f := s.FiguresBetween(from, to)
		if f.Failed > 0 || f.Orders == 0 {
			cr.result.addFailure("%d calls of %d orders of the surge failed when all must succeed; the commonest error, %s",
				f.Failed, f.Orders, s.CommonestError())
		}
		cr.result.addNote("%s", s.report)
	}
}
