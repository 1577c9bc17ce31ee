package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// etcdLock is a key, with a lease if it expires. It is created in a transaction as etcd's own mutex does.
type etcdLock struct {
	*etcd.Client
	kind       claimKind
	key, owner string
	lease      etcd.LeaseID
}

func withEtcd(endpoints []string, use func(*etcd.Client) error) error {
	c, err := etcd.New(etcd.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	return use(c)
}

func runEtcdGuard(ctx context.Context, kind claimKind, endpoints []string) error {
	return withEtcd(endpoints, func(c *etcd.Client) error {
		return runLockGuard(ctx, kind, func(key, owner string) keyLock {
			return &etcdLock{Client: c, kind: kind, key: key, owner: owner}
		})
	})
}

func (l *etcdLock) absent() etcd.Cmp { return etcd.Compare(etcd.CreateRevision(l.key), "=", 0) }

func (l *etcdLock) owned() etcd.Cmp { return etcd.Compare(etcd.Value(l.key), "=", l.owner) }

func (l *etcdLock) take(ctx context.Context) (string, error) {
	ctx = etcd.WithRequireLeader(ctx)
	if l.kind == expiringLock && l.lease == etcd.NoLease {
		granted, err := l.Grant(ctx, int64(lease.Seconds()))
		if err != nil {
			return "", err
		}
		l.lease = granted.ID
	}
	res, err := l.Txn(ctx).If(l.absent()).
		Then(etcd.OpPut(l.key, l.owner, etcd.WithLease(l.lease))).
		Else(etcd.OpGet(l.key)).Commit()
	if err != nil || res.Succeeded {
		return l.owner, err
	}
	return string(res.Responses[0].GetResponseRange().Kvs[0].Value), nil
}

func (l *etcdLock) renew(ctx context.Context) error {
	_, err := l.KeepAliveOnce(etcd.WithRequireLeader(ctx), l.lease)
	return err
}

func (l *etcdLock) storeOutcome(ctx context.Context, value string) (bool, error) {
	put := etcd.OpPut(l.key, value)
	res, err := l.Txn(etcd.WithRequireLeader(ctx)).If(l.owned()).Then(put).
		Else(etcd.OpTxn([]etcd.Cmp{l.absent()}, []etcd.Op{put}, nil), etcd.OpGet(l.key)).Commit()
	return err == nil && (res.Succeeded || string(res.Responses[1].GetResponseRange().Kvs[0].Value) == value), err
}

func (l *etcdLock) release(ctx context.Context) error {
	ctx = etcd.WithRequireLeader(ctx)
	if l.kind == permanentClaim {
		_, err := l.Txn(ctx).If(l.owned()).Then(etcd.OpDelete(l.key)).Commit()
		return err
	}
	_, err := l.Revoke(ctx, l.lease)
	return ignoreError(err, rpctypes.ErrLeaseNotFound)
}

func ignoreError(err, harmless error) error {
	if errors.Is(err, harmless) {
		return nil
	}
	return err
}

// etcdSystem is three nodes with the default times, and the pre-vote of etcd 3.5.
type etcdSystem struct {
	*rig
	kind claimKind
}

func newEtcd(r *rig, kind claimKind) system { return etcdSystem{r, kind} }

func peerURL(node *program) string { return "http://" + node.links[1].front }

func (s etcdSystem) start(ctx context.Context) error {
	var members []string
	for range 3 {
		p := s.addProgram("node", 2)
		members = append(members, p.name+"="+peerURL(p))
	}
	for _, p := range s.programsIn("node") {
		p.args = []string{
			"etcd", "--name", p.name, "--data-dir", p.name, "--logger", "zap", "--log-level", "error", "--pre-vote",
			"--listen-client-urls", "http://" + p.links[0].back, "--advertise-client-urls", "http://" + p.links[0].front,
			"--listen-peer-urls", "http://" + p.links[1].back, "--initial-advertise-peer-urls", peerURL(p),
			"--initial-cluster", strings.Join(members, ","),
		}
		p.ready = httpReadyCheck(plainHTTP, "http://"+p.links[0].front+"/health")
	}
	if err := startAndAwaitReady(ctx, s.programsIn("node")...); err != nil {
		return err
	}
	return s.startLockGuards(ctx, "etcd-guard", s.kind, s.urls("", "node"))
}

func (s etcdSystem) isLeader(ctx context.Context, node *program) (leads bool) {
	_ = withEtcd([]string{node.links[0].back}, func(c *etcd.Client) error {
		status, err := c.Status(ctx, node.links[0].back)
		leads = err == nil && status.Leader == status.Header.MemberId
		return err
	})
	return leads
}

func (etcdSystem) handOver(context.Context, *program) error { return nil } // it does so by itself

func (s etcdSystem) replace(ctx context.Context, node *program) error {
	err := withEtcd(s.urls("", "node"), func(c *etcd.Client) error {
		return awaitSuccess(ctx, "etcd to replace "+node.name, func(ctx context.Context) error {
			list, err := c.MemberList(ctx)
			if err != nil {
				return err
			}
			for _, m := range list.Members {
				if m.PeerURLs[0] != peerURL(node) {
					continue
				}
				if _, err := c.MemberRemove(ctx, m.ID); err != nil {
					return err
				}
			}
			_, err = c.MemberAdd(ctx, []string{peerURL(node)})
			return err
		})
	})
	if err != nil {
		return err
	}

	// The new node asks any other for the members. A health check makes that one catch up.
	err = errors.Join(awaitReady(ctx, without(s.programsIn("node"), node)...), os.RemoveAll(filepath.Join(s.dir, node.name)))
	if err != nil {
		return err
	}

	node.env = []string{"ETCD_INITIAL_CLUSTER_STATE=existing"}
	return startAndAwaitReady(ctx, node)
}

func (s etcdSystem) readKeyStates(ctx context.Context, orders []*order) error {
	return withEtcd(s.urls("", "node"), func(c *etcd.Client) error {
		ctx, cancel := context.WithTimeout(ctx, waitTimeout)
		defer cancel()
		all, err := c.Get(ctx, "", etcd.WithPrefix())
		if err != nil {
			return err
		}
		values := map[string]string{}
		for _, kv := range all.Kvs {
			values[string(kv.Key)] = string(kv.Value)
		}
		for _, o := range orders {
			o.State = s.kind.stateOf(values[lockName(o.Customer, o.Key)])
		}
		return nil
	})
}
