package scenes

import (
	"context"
	"errors"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/onced/onced/internal/lab/surge"
	"github.com/onced/onced/tools/bench/peers"
)

// The calls of etcd get the times that those of onced have.
const (
	claimTimeout  = 3 * time.Second
	settleTimeout = 30 * time.Second
)

func (r *runner) rampEtcd(ctx context.Context, cores float64, c *goodputCurve) error {
	dir, err := os.MkdirTemp(r.Dir, "etcd-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	cluster, err := peers.StartEtcd(ctx, r.Etcd, dir)
	if err != nil {
		return err
	}
	var nodes cpuLimits
	defer func() { nodes.removeAfter(cluster.End) }()
	c.name = nameEtcd + " " + cluster.Version

	l := r.newLoad()
	defer l.Close()
	var pool []surge.Client
	for range curveClients {
		connection, err := cluster.Dial()
		if err != nil {
			return err
		}
		defer connection.Close()
		pool = append(pool, etcdClient(ctx, connection, &l.Ledger))
	}
	l.AddClientPool(pool)
	if err := l.WarmUpClients(ctx); err != nil {
		return err
	}

	if err := nodes.limitEach(cluster.Pids, cores, containerPeriod); err != nil {
		return err
	}
	return r.rampLoad(ctx, l, nodes, c)
}

func etcdClient(ctx context.Context, connection *clientv3.Client, ledger *surge.Ledger) surge.Client {
	return func(c surge.Call) surge.Reply {
		began := time.Now()
		response, err := guardWithEtcd(ctx, connection, ledger, c)
		switch {
		case err != nil:
			return surge.Reply{Outcome: surge.Failed, Began: began, Text: err.Error()}
		case response == pendingValue:
			return surge.Reply{Outcome: surge.InFlight, Began: began}
		}
		return surge.Reply{Outcome: surge.Done, Began: began, Text: response}
	}
}

// pendingValue is the value of a key whose work has not ended.
const pendingValue = "pending"

// guardWithEtcd claims a key, runs the work and records its response. If the key exists, it
// returns its value.
func guardWithEtcd(ctx context.Context, etcd *clientv3.Client, ledger *surge.Ledger, c surge.Call) (string, error) {
	claiming, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	claim, err := etcd.Txn(claiming).If(clientv3.Compare(clientv3.Version(c.Key), "=", 0)).
		Then(clientv3.OpPut(c.Key, pendingValue)).Else(clientv3.OpGet(c.Key)).Commit()
	if err != nil {
		return "", err
	}
	if !claim.Succeeded {
		return string(claim.Responses[0].GetResponseRange().Kvs[0].Value), nil
	}
	response := ledger.RecordRun(c.Key, c.ID)
	time.Sleep(c.Work)
	settling, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	settled, err := etcd.Txn(settling).If(clientv3.Compare(clientv3.ModRevision(c.Key), "=", claim.Header.Revision)).
		Then(clientv3.OpPut(c.Key, response)).Commit()
	if err == nil && !settled.Succeeded {
		err = errors.New("the claim has changed")
	}
	return response, err
}
