package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/httpapi/plainhttp"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/admission"
	"github.com/onced/onced/internal/build"
)

// Instance is one node in this process: the node, and its HTTP server.
type Instance struct {
	node     *cluster.Node
	drain    *drain
	server   *plainhttp.Server
	serveErr chan error
	cut      context.CancelFunc // cancels the calls in progress
	metrics  *prometheus.Registry
}

// The API finds this interface by a type assertion.
var _ httpapi.Bootstrapper = (*drain)(nil)

// Options configures an instance.
type Options struct {
	Cluster        cluster.Config // Open sets Metrics, Version and Logger
	RequestTimeout time.Duration
	httpPlaintext  bool // with cluster.TLS: callers without TLS are served too
	credentials    bool // callers need credentials
	Logger         *slog.Logger
	// ListenHTTP returns the API's listener. It is called after the node has opened,
	// because a node that may not start must never answer /healthz.
	ListenHTTP func() (net.Listener, error)
}

// Open opens the node and then serves the API. If the node refuses to start,
// the error is a *cluster.HaltError.
func Open(ctx context.Context, c Options) (*Instance, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	c.Cluster.Metrics = registry
	c.Cluster.Version = build.Read().Version
	c.Cluster.Logger = c.Logger
	c.Cluster.MemoryLimit = allowedMemory()
	node, err := cluster.Open(ctx, c.Cluster)
	if err != nil {
		return nil, err
	}
	listener, err := c.ListenHTTP()
	if err != nil {
		return nil, errors.Join(err, closeNode(node, 0))
	}
	going := &drain{Node: node}
	var credentials func() *fsm.Credentials
	if c.credentials {
		credentials = node.Credentials
	}
	c.warnOfAccess(node.Credentials().HasAdmin())
	meter := new(admission.Meter)
	api := httpapi.New(httpapi.Options{
		Node:           going,
		Lineage:        node.Lineage,
		Crowded:        meter.Respond,
		Keyring:        c.Cluster.Keyring,
		Credentials:    credentials,
		Peer:           func(r *http.Request) string { return holderOf(c.Cluster.TLS, r) },
		Logger:         c.Logger,
		Registry:       registry,
		RequestTimeout: c.RequestTimeout,
		NewID:          rand.Text,
		Events:         node.Events(),
		Version:        build.Read().Version,
		Now:            time.Now,
	})
	i := &Instance{node: node, drain: going, serveErr: make(chan error, 1), metrics: registry}
	server := httpapi.NewHTTPServer(api)
	going.connections.Of(server)
	server.ErrorLog = slog.NewLogLogger(c.Logger.Handler(), slog.LevelWarn)
	base, cut := context.WithCancel(context.WithoutCancel(ctx))
	i.cut = cut
	server.BaseContext = func(net.Listener) context.Context { return base }
	server.RegisterOnShutdown(api.EndStreams)
	if certificates := c.Cluster.TLS; certificates != nil {
		server.TLSConfig = certificates.ServerConfig()
		registry.MustRegister(CertificateEnd(certificates))
	}
	i.server = plainhttp.New(server)
	i.server.PlaintextToo = c.httpPlaintext
	i.server.MaxConns = mostCallers()
	i.server.Pause = meter.Pause
	backlog := &admission.Backlog{Meter: meter}
	i.server.BeforeRequest, i.server.BeforeResponse = backlog.Request, backlog.Response
	registerAdmission(registry, meter, i.server)
	i.server.Streams = httpapi.Streams
	go func() {
		if err := i.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			i.serveErr <- err
		}
	}()
	return i, nil
}

// warnOfAccess logs a warning if this node admits everybody although the cluster has an
// admin, or if it needs credentials and no admin is known who could create them.
func (c *Options) warnOfAccess(hasAdmin bool) {
	switch {
	case hasAdmin && !c.credentials:
		c.Logger.Warn("this cluster has API tokens, but this node does not check them: set bootstrap-token-hash, as on the other nodes")
	case !hasAdmin && c.credentials && c.Cluster.FirstToken == nil && c.Cluster.JoinToken == "":
		c.Logger.Warn("authentication is on, but this node knows of no admin: if the cluster has none, create one with this node's certificate: onced token add NAME --role admin -n '*' --client-cert FILE, where FILE is its node.crt or tls.crt")
	}
}

// notReady returns why the node cannot serve yet, or "" if it can. That is the first
// check that fails, because it causes the failures after it.
func (i *Instance) notReady() string {
	for _, c := range i.node.Ready() {
		if !c.OK {
			return c.Detail
		}
	}
	return ""
}

// UntilReady waits until the node can serve, and returns the cluster's state. If that
// takes more than a second, it calls waiting once. If ctx ends first, the error says
// what is missing.
func (i *Instance) UntilReady(ctx context.Context, waiting func(why string)) (idem.ClusterStatus, error) {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	patience := time.NewTimer(time.Second)
	defer patience.Stop()
	for {
		why := i.notReady()
		if why == "" {
			if status := i.node.Status(ctx); status.Leader != nil {
				return status, nil
			}
		}
		select {
		case <-poll.C:
		case <-patience.C:
			if waiting != nil {
				waiting(why)
			}
		case <-ctx.Done():
			return idem.ClusterStatus{}, fmt.Errorf("%w: %s", ctx.Err(), why)
		}
	}
}
