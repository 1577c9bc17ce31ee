package peers

import (
	"context"

	"github.com/onced/onced/client"
	"github.com/onced/onced/tools/bench/delay"
)

// DistantSystem is three nodes without TLS, whose links and syncs are slow.
type DistantSystem struct {
	Version string
	Pids    []int
	Stop    func()
	Status  func(context.Context) (RaftStatus, error)
	// Connect returns a new client that calls only that node.
	Connect func(endpoint string) (op Operation, disconnect func(), err error)
}

// Operation reserves a new key, calls work and commits the key. A wrong response is an error.
type Operation func(ctx context.Context, work func()) error

// RaftStatus is what the leader of a cluster reports.
type RaftStatus struct {
	Leader             string // its endpoint for clients
	Followers          []string
	Term, AppliedIndex uint64
}

// StartDistantOnced starts onced with its data in dir. Each node also gets args.
func StartDistantOnced(ctx context.Context, bin string, args []string, dir string, d *delay.Delays) (*DistantSystem, error) {
	o := &onced{bin: bin, args: args, delays: d}
	if err := o.start(ctx, dir); err != nil {
		o.stop()
		return nil, err
	}
	connect := func(endpoint string) (Operation, func(), error) {
		c, err := client.New(client.WithEndpoints(endpoint), client.WithNamespace(client.DefaultNamespace), client.WithoutDiscovery())
		op := func(ctx context.Context, work func()) error { return oncedDo(ctx, c, freshKey(), 1, work) }
		return op, func() { c.Close() }, err
	}
	return &DistantSystem{o.info().Version, o.pids(), o.stop, o.status, connect}, nil
}

// StartDistantEtcd starts etcd with its data in dir.
func StartDistantEtcd(ctx context.Context, bin, dir string, d *delay.Delays) (*DistantSystem, error) {
	e := &etcd{bin: bin, delays: d}
	if err := e.start(ctx, dir); err != nil {
		e.stop()
		return nil, err
	}
	connect := func(endpoint string) (Operation, func(), error) {
		c, err := e.dial(endpoint)
		op := func(ctx context.Context, work func()) error { return etcdGuard(ctx, c, freshKey(), work) }
		return op, func() { c.Close() }, err
	}
	return &DistantSystem{e.info().Version, e.pids(), e.stop, e.status, connect}, nil
}
