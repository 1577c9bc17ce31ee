package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
)

// onced is a cluster of three nodes with the real binary.
type onced struct {
	bin       string
	args      []string // additional arguments for each node
	nodes     []*localcluster.Process
	endpoints []string
}

func (o *onced) begin(ctx context.Context, dir string) error {
	bin, err := filepath.Abs(o.bin)
	if err != nil {
		return err
	}
	plan, err := localcluster.FreePlan(".", 3) // the nodes run in dir
	if err != nil {
		return err
	}
	o.endpoints = plan.URLs()
	for i, n := range plan.Nodes {
		p, err := launch(dir, n.ID, nil, bin, plan.Args(i, o.args...)...)
		if err != nil {
			return err
		}
		o.nodes = append(o.nodes, p)
	}
	return localcluster.Await(ctx, 30*time.Second, plan.Ready, o.nodes...)
}

func (o *onced) end() { localcluster.Stop(syscall.SIGTERM, o.nodes...) }

func (o *onced) pids() []int { return pidsOf(o.nodes) }

func (o *onced) facts() facts {
	said, _ := output(o.bin, "version")
	what := "three nodes, its defaults"
	if len(o.args) > 0 {
		what = "three nodes, `" + strings.Join(o.args, " ") + "`, else its defaults"
	}
	return facts{nameOnced, version(said, "onced "), what}
}

func (o *onced) load(ctx context.Context, w work) (load, error) {
	endpoints, err := bench.Leader(ctx, nil, "", o.endpoints)
	if err != nil {
		return load{}, err
	}
	b := &bench.Onced{Endpoints: endpoints, ValueSize: valueBytes, BatchSize: batch, Spread: bench.SpreadLeader}
	workload := ""
	switch w {
	case guard:
		workload = "lifecycle"
	case guardAny:
		workload, b.Spread = "lifecycle", bench.SpreadAny
	case reserve:
		workload = "reserve"
	case duplicate:
		workload = "replay"
	case duplicateAny:
		workload, b.Spread = "replay", bench.SpreadAny
	case guardBatch:
		workload = "batch"
	case dupBatch:
		workload, b.Replay = "batch", true
	default:
		return load{}, fmt.Errorf("no %s of %s", w, nameOnced)
	}
	if b.NeedsPrepared(workload) {
		if err := b.Prepare(ctx, duplicates); err != nil {
			return load{}, err
		}
	}
	start, err := b.Start(workload)
	if err != nil {
		return load{}, err
	}
	return load{start: start, close: func() {}, check: func() error {
		if b.DoubleGrants() > 0 {
			return errors.New("onced granted a key twice: this is the bug that must not be")
		}
		return nil
	}}, nil
}

func pidsOf(all []*localcluster.Process) []int {
	var pids []int
	for _, p := range all {
		pids = append(pids, p.Pid())
	}
	return pids
}
