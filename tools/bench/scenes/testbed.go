package scenes

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/delay"
	"github.com/onced/onced/tools/bench/peers"
)

// testbed is a new cluster with TLS and tokens, and its callers.
type testbed struct {
	*runner
	build    *oncedBuild
	nodes    *localcluster.Cluster
	cluster  surge.Cluster
	limits   cpuLimits
	loads    []*surge.Load
	tenants  map[*surge.Load]surge.Cluster // where the keys of a fleet are
	gateways []*localcluster.Process
	delays   delay.Delays
}

// withTestbed calls play with a new testbed, and then stops all its processes. The nodes also get flags.
func (r *runner) withTestbed(ctx context.Context, b *oncedBuild, play func(*testbed) error, flags ...string) error {
	dir, err := os.MkdirTemp(r.Dir, "stage-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes, token, err := peers.StartSecure(ctx, b.onced, slices.Concat(flags, r.OncedArgs), dir)
	if err != nil {
		return err
	}
	tb := &testbed{runner: r, build: b, nodes: nodes, cluster: surge.Cluster{
		Endpoints: nodes.URLs(), CAFile: nodes.CAFile, Token: token, Namespace: "default",
		Dir: dir, AdminToken: nodes.Token, HTTP: nodes.Client,
	}}
	tb.tenants = map[*surge.Load]surge.Cluster{}
	defer func() {
		tb.closeLoads()
		tb.limits.removeAfter(nodes.Kill)
		tb.delays.Close()
	}()
	return play(tb)
}

func (tb *testbed) closeLoads() {
	for _, l := range tb.loads {
		l.Close()
	}
}

// newLoad returns a load without clients. Each has another seed.
func (r *runner) newLoad() *surge.Load {
	r.seed++
	return surge.New(r.seed)
}

// addLoad starts a load with so many Go clients or gateways.
func (tb *testbed) addLoad(ctx context.Context, callers string, count int) (*surge.Load, error) {
	l := tb.newLoad()
	tb.loads = append(tb.loads, l)
	line, err := tb.buildGoCallers(ctx, tb.build)
	if err != nil {
		return nil, err
	}
	if callers == goClients {
		return l, l.StartClients(ctx, tb.cluster, line, count)
	}
	tb.gateways, err = l.StartGateways(ctx, tb.cluster, line, tb.build.onced, count)
	return l, err
}

// connectedLoad adds a load, connects its clients, and then shares out the processors.
func (tb *testbed) connectedLoad(ctx context.Context, callers string, count int, cores float64) (*surge.Load, error) {
	l, err := tb.addLoad(ctx, callers, count)
	if err != nil {
		return nil, err
	}
	if err := l.WarmUpClients(ctx); err != nil {
		return nil, err
	}
	return l, tb.divideCPU(l, cores, containerPeriod)
}

func (tb *testbed) term(ctx context.Context) (float64, error) {
	var status idem.ClusterStatus
	err := tb.cluster.Get(ctx, "/v1/cluster", &status)
	return float64(status.Term), err
}

// drain stops all loads, and waits for their calls.
func (tb *testbed) drain(ctx context.Context) (err error) {
	for _, l := range tb.loads {
		l.SetRate(0)
	}
	for _, l := range tb.loads {
		err = errors.Join(err, l.Drain(ctx))
	}
	return err
}

// auditKeys ends the callers, lifts the limits, and judges all keys. A double or lost effect is an error.
func (tb *testbed) auditKeys(ctx context.Context) (all surge.Verdict, err error) {
	tb.closeLoads()
	if err := tb.limits.lift(); err != nil {
		return all, err
	}
	for _, l := range tb.loads {
		cluster, other := tb.tenants[l]
		if !other {
			cluster = tb.cluster
		}
		v, err := l.Audit(ctx, cluster)
		if err := errors.Join(err, v.Err()); err != nil {
			return all, err
		}
		all.Unsettled += v.Unsettled
		all.NoOutcome += v.NoOutcome
		all.LostLeases += v.LostLeases
	}
	return all, nil
}
