package peers

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/onced/onced/internal/localcluster"
)

// StartSecure starts the system onced-tls for another package, and returns the callers' token.
func StartSecure(
	ctx context.Context, bin string, args []string, dir string,
) (c *localcluster.Cluster, token string, err error) {
	o := &onced{bin: bin, args: args, secure: true}
	if err := o.start(ctx, dir); err != nil {
		o.stop()
		return nil, "", err
	}
	return o.cluster, o.token, nil
}

// Etcd is the system etcd-tls, for another package.
type Etcd struct {
	Version string
	Pids    []int
	Dial    func() (*clientv3.Client, error) // connects to the node that led at the start
	End     func()
}

// FindEtcd returns the absolute path of etcd. It refuses one that is missing or too old.
func FindEtcd(bin string) (string, error) {
	b := binaries{etcd: bin}
	err := b.findPeers([]string{nameEtcd})
	return b.etcd, err
}

// StartEtcd starts three nodes with their data in dir.
func StartEtcd(ctx context.Context, bin, dir string) (*Etcd, error) {
	e := &etcd{bin: bin, secure: true}
	leader := ""
	err := e.start(ctx, dir)
	if err == nil {
		leader, err = e.leader(ctx)
	}
	if err != nil {
		e.stop()
		return nil, err
	}
	dial := func() (*clientv3.Client, error) { return e.dial(leader) }
	return &Etcd{Version: e.info().Version, Pids: e.pids(), Dial: dial, End: e.stop}, nil
}
