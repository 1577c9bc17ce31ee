package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/backup"
)

func (a *app) serverCommand() *cobra.Command {
	var configFile string
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run one node",
		Long: `Run one node of a cluster. Every node is told the same --cluster; without it
the node is a cluster of one.

Each flag can also be an environment variable (--node-id: ONCED_NODE_ID) or a
key of the TOML file that --config names (node-id = "n1"). The flag wins over
the environment, the environment over the file.

SIGTERM or SIGINT: /readyz answers 503 while the node serves on for
--drain-delay, so that load balancers go elsewhere; then the calls under way
end, leadership is handed over, and it exits 0. Nobody is refused. A second
signal exits at once. Exit codes: 70 halted (damage, an unknown
entry, a diverged state), 71 the disk does not answer, 78 refused to start.`,
		Example: `  onced server --data-dir ./data

  # three nodes on one machine, each in its own terminal
  C=n1=127.0.0.1:4748,n2=127.0.0.1:4758,n3=127.0.0.1:4768
  onced server --node-id n1 --data-dir ./n1 --http-addr 127.0.0.1:4747 --peer-addr 127.0.0.1:4748 --cluster $C
  onced server --node-id n2 --data-dir ./n2 --http-addr 127.0.0.1:4757 --peer-addr 127.0.0.1:4758 --cluster $C
  onced server --node-id n3 --data-dir ./n3 --http-addr 127.0.0.1:4767 --peer-addr 127.0.0.1:4768 --cluster $C`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if configFile == "" {
				configFile = a.getenv("ONCED_CONFIG")
			}
			values, warnings, err := loadSettings(cmd, serverSettings, configFile, a.environ)
			if err != nil {
				return err
			}
			c, err := parseServerConfig(values)
			if err != nil {
				return err
			}
			logger := newLogger(a.stderr, c.logLevel, c.logJSON)
			for _, w := range warnings {
				logger.Warn(w)
			}
			return a.serve(cmd.Context(), c, logger)
		},
	}
	addSettingFlags(cmd, serverSettings)
	addConfigFlag(cmd, &configFile)
	return cmd
}

func newLogger(w io.Writer, level slog.Leveler, asJSON bool) *slog.Logger {
	options := &slog.HandlerOptions{Level: level}
	if asJSON {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// serve runs the node until ctx ends, and then shuts it down gracefully.
func (a *app) serve(ctx context.Context, c serverConfig, logger *slog.Logger) error {
	certificates, err := c.certificates(logger)
	if err != nil {
		return err
	}
	// If the HTTP port is busy, the command fails here, before anything is opened. The
	// port is bound for good once the node is open.
	say := func(s string) { fmt.Fprintln(a.stdout, s) }
	api, err := listen(ctx, "--http-addr", c.httpAddr, a.portPatience, say)
	if err != nil {
		return err
	}
	api.Close()
	peers, err := listen(ctx, "--peer-addr", c.peerAddr, a.portPatience, say)
	if err != nil {
		return err
	}
	defer peers.Close()
	halted := make(chan *cluster.HaltError, 1)
	i, err := openInstance(ctx, instanceConfig{
		cluster: cluster.Config{
			NodeID:            c.nodeID,
			DataDir:           c.dataDir,
			Members:           c.members,
			JoinToken:         c.joinToken,
			WitnessFile:       c.witnessFile,
			Listener:          peers,
			PeerAdvertise:     c.peerAdvertise,
			HTTPAdvertise:     c.httpAdvertise,
			TLS:               certificates,
			PlaintextToo:      c.peerPlaintext,
			Multiplier:        c.multiplier,
			SnapshotThreshold: c.snapshotThreshold,
			Wall:              wallClock(),
			FirstToken:        c.firstToken,
			OnHalt:            func(e *cluster.HaltError) { halted <- e },
		},
		credentials:    c.asksCallers(),
		requestTimeout: c.requestTimeout,
		httpPlaintext:  c.httpPlaintext,
		logger:         logger,
		listenHTTP: func() (net.Listener, error) {
			return listen(ctx, "--http-addr", c.httpAddr, a.portPatience, say)
		},
	})
	if err != nil {
		if own, ok := errors.AsType[*exitError](err); ok {
			return own
		}
		return haltExit(c.nodeID, err)
	}
	fmt.Fprintf(a.stdout, "onced %s: node %s, API %s, other nodes at %s, data in %s\n",
		buildVersion(), c.nodeID, c.httpAdvertise, c.peerAdvertise, c.dataDir)
	watch, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	if certificates != nil {
		go warnOfEnd(watch, certificates, logger)
	}
	var backups *backup.Schedule
	if c.backups.Dir != "" {
		backups = backup.NewSchedule(c.backups, i.node, i.metrics, logger)
	}
	go func() {
		status, err := i.untilReady(watch, func(why string) { fmt.Fprintf(a.stdout, "not ready yet: %s\n", why) })
		if err != nil {
			return
		}
		fmt.Fprintln(a.stdout, readyLine(status))
		if backups != nil {
			backups.Run(watch)
		}
	}()

	select {
	case e := <-halted:
		// A halted node must not continue, not even to drain.
		return haltExit(c.nodeID, e)
	case err := <-i.serveErr:
		return &exitError{exitInternal, fmt.Sprintf("%s: the HTTP API stopped: %v", c.nodeID, err), ""}
	case <-ctx.Done():
	}
	stopWatching()
	logger.Info("stopping: not ready from now on, serving for the drain delay", "delay", c.drainDelay)
	left := make(chan struct{})
	go func() { defer close(left); i.leave(c.drainDelay) }()
	select {
	case <-left:
	case e := <-halted:
		return haltExit(c.nodeID, e)
	}
	logger.Info("stopping: no new calls, handing over")
	if err := i.close(handOverTime); err != nil {
		return &exitError{exitInternal, fmt.Sprintf("%s: stopped, but not cleanly: %v", c.nodeID, err), ""}
	}
	logger.Info("stopped")
	return nil
}

// readyLine returns what people want to know when the cluster is ready.
func readyLine(s idem.ClusterStatus) string {
	ids := make([]string, 0, len(s.Nodes))
	for _, n := range s.Nodes {
		ids = append(ids, n.ID)
	}
	plural := "s"
	if s.Quorum.CanLose == 1 {
		plural = ""
	}
	return fmt.Sprintf("cluster %s ready, leader %s, can lose %d node%s", strings.Join(ids, ","), *s.Leader, s.Quorum.CanLose, plural)
}

func busy(flag, address string, err error) error {
	return &exitError{
		exitRefused,
		fmt.Sprintf("%s %s cannot be listened on: %v", flag, address, rootCause(err)),
		"stop what uses that port, or choose another with " + flag,
	}
}

// portPatience is how long a node waits for its port. When a process was killed, the
// system may keep its ports until its last thread has returned from the disk.
const portPatience = 10 * time.Second

// listen listens on the address that flag has set. While the address is in use, it
// tries again until patience or ctx ends, and calls say once.
func listen(ctx context.Context, flag, address string, patience time.Duration, say func(string)) (net.Listener, error) {
	for end := time.Now().Add(patience); ; {
		l, err := net.Listen("tcp", address)
		if err == nil {
			return l, nil
		}
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(end) || ctx.Err() != nil {
			return nil, busy(flag, address, err)
		}
		if say != nil {
			say(fmt.Sprintf("%s %s is in use, perhaps still by this node's process before: waiting for it, up to %v", flag, address, patience))
			say = nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}
