package peers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/tools/bench/delay"
)

// etcd is a cluster of three nodes.
type etcd struct {
	bin       string
	nodes     []*localcluster.Process
	endpoints []string
	secure    bool // with TLS for clients and between the nodes
	tls       *tls.Config
	delays    *delay.Delays // may be nil
}

func (e *etcd) start(ctx context.Context, dir string) error {
	port, err := localcluster.FreePorts(6)
	if err != nil {
		return err
	}
	scheme, tlsArgs := "http://", []string(nil)
	if e.secure {
		scheme = "https://"
		if tlsArgs, err = e.writeCertificates(dir); err != nil {
			return err
		}
	}

	var members []string
	for i := range 3 {
		members = append(members, fmt.Sprintf("n%d=%s", i+1, scheme+localcluster.Address(port+3+i)))
		e.endpoints = append(e.endpoints, scheme+localcluster.Address(port+i))
	}

	for i, member := range members {
		name, peer, _ := strings.Cut(member, "=")
		program, listen := []string{e.bin}, peer
		if e.delays != nil {
			hidden, err := e.delays.OpenLink(strings.TrimPrefix(peer, scheme))
			if err != nil {
				return err
			}
			program, listen = slices.Concat(e.delays.Wrapper, program), scheme+hidden
		}

		args := []string{
			"--name", name, "--data-dir", name + ".data",
			"--listen-client-urls", e.endpoints[i], "--advertise-client-urls", e.endpoints[i],
			"--listen-peer-urls", listen, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(members, ","), "--initial-cluster-state", "new",
			"--logger", "zap", "--log-level", "warn", "--quota-backend-bytes", etcdQuotaBytes,
		}
		p, err := startProcess(dir, name, nil, program[0], slices.Concat(program[1:], args, tlsArgs)...)
		if err != nil {
			return err
		}
		e.nodes = append(e.nodes, p)
	}

	return awaitReady(ctx, "etcd", e.nodes, func(ctx context.Context) error {
		_, err := e.leader(ctx)
		return err
	})
}

// writeCertificates writes a certificate of the kind that onced's nodes have, and returns the
// arguments that use it.
func (e *etcd) writeCertificates(dir string) ([]string, error) {
	authority, ca, err := pki.NewAuthority("etcd", time.Now())
	if err != nil {
		return nil, err
	}
	node, err := authority.Issue(pki.Node, "etcd", []string{"127.0.0.1"}, time.Now())
	if err != nil {
		return nil, err
	}
	for name, pem := range map[string][]byte{"ca.crt": ca.Cert, "node.crt": node.Cert, "node.key": node.Key} {
		if err := os.WriteFile(filepath.Join(dir, name), pem, 0o600); err != nil {
			return nil, err
		}
	}
	e.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	e.tls.RootCAs.AppendCertsFromPEM(ca.Cert)
	return []string{
		"--cert-file", "node.crt", "--key-file", "node.key",
		"--peer-cert-file", "node.crt", "--peer-key-file", "node.key",
		"--peer-trusted-ca-file", "ca.crt", "--peer-client-cert-auth",
	}, nil
}

// stop kills the nodes: a leader would spend seconds on handing over to those that stop too.
func (e *etcd) stop() { localcluster.Stop(syscall.SIGKILL, e.nodes...) }

func (e *etcd) pids() []int { return pidsOf(e.nodes) }

func (e *etcd) info() systemInfo {
	said, _ := commandOutput(e.bin, "--version")
	if e.secure {
		return systemInfo{
			nameEtcdTLS, parseVersion(said, "etcd Version:"),
			"three nodes with TLS for clients and peers; no authentication of clients",
		}
	}
	return systemInfo{"etcd", parseVersion(said, "etcd Version:"), "three nodes, its defaults"}
}

func (e *etcd) dial(endpoint string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:   []string{endpoint},
		TLS:         e.tls,
		DialTimeout: 5 * time.Second,
		Logger:      zap.NewNop(),
	})
}

// leader returns the endpoint of the leader, once all three nodes respond.
func (e *etcd) leader(ctx context.Context) (string, error) {
	status, err := e.status(ctx)
	return status.Leader, err
}

func (e *etcd) status(ctx context.Context) (status RaftStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, endpoint := range e.endpoints {
		c, err := e.dial(endpoint)
		if err != nil {
			return status, err
		}
		s, err := c.Status(ctx, endpoint)
		c.Close()
		if err != nil {
			return status, err
		}
		if s.Leader != 0 && s.Leader == s.Header.MemberId {
			status.Leader, status.Term, status.AppliedIndex = endpoint, s.RaftTerm, s.RaftAppliedIndex
		} else {
			status.Followers = append(status.Followers, endpoint)
		}
	}
	if status.Leader == "" {
		return status, errors.New("no node leads")
	}
	return status, nil
}

// etcdGuard is a guarded operation: it claims the key, calls work, and settles the key if nobody has
// changed it since.
func etcdGuard(ctx context.Context, c *clientv3.Client, key string, work func()) error {
	claimed, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), "=", 0)).
		Then(clientv3.OpPut(key, claimValue(key))).Else(clientv3.OpGet(key)).Commit()
	if err != nil {
		return err
	}
	work()
	settled, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", claimed.Header.Revision)).
		Then(clientv3.OpPut(key, responseTo(key))).Commit()
	return checkResponse(err, err == nil && claimed.Succeeded && settled.Succeeded)
}

// etcdReplay gets an outcome with a linearizable read.
func etcdReplay(ctx context.Context, c *clientv3.Client, key string) error {
	got, err := c.Get(ctx, key)
	return checkResponse(err, err == nil && len(got.Kvs) == 1 && string(got.Kvs[0].Value) == responseTo(key))
}

// connect calls the leader. One shared connection serves etcd best.
func (e *etcd) connect(ctx context.Context, j callerJob) (callers, error) {
	leader, err := e.leader(ctx)
	if err != nil {
		return nil, err
	}
	return connectGoroutines(ctx, j, j.work == guardSeparateClients, func() (systemClient, error) {
		c, err := e.dial(leader)
		return systemClient{
			guard:  func(ctx context.Context, key string) error { return etcdGuard(ctx, c, key, noWork) },
			replay: func(ctx context.Context, key string) error { return etcdReplay(ctx, c, key) },
			close:  func() { c.Close() },
		}, err
	})
}
