package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/cli/settings"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/cmdline"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/timeouts"
)

// devReadyTimeout is how long dev waits for its own nodes. On an idle machine they
// are ready in well under a second.
const devReadyTimeout = 30 * time.Second

type devOptions struct {
	nodes      int
	port       int // 0: 4747, or the next free block
	dataDir    string
	namespaces []string
	archive    *archive.Settings // nil: none
	logLevel   string
	multiplier int
	out        cli.OutputFormat
}

func devCommand(a *cli.App) *cobra.Command {
	var o devOptions
	var archiveURL, archiveKeep string
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development cluster in one process",
		Long: `Run a local development cluster in one process, in memory unless --data-dir is given.

Node i serves HTTP on PORT+10(i-1), and peer traffic on the next port. Without
--port it takes the first free block of ports from 4747. With --port, a busy port
is an error (exit code 78). With --data-dir it keeps the ports of the first start.

--namespace creates namespaces with the default policy before the cluster is reported
as ready. A namespace that exists in --data-dir keeps its policy.

Ctrl-C stops all nodes gracefully. A second Ctrl-C exits at once.`,
		Example: `  onced dev
  onced dev --nodes 1 --port 5000
  onced dev --data-dir ./dev-data
  onced dev --namespace shop,mail
  onced dev -o json          # one line when ready: {"endpoints":[...]}`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.nodes < 1 || o.nodes > 5 {
				return cli.UsageErrorf("--nodes %d: use 1 to 5 (3 can lose one)", o.nodes)
			}
			if cmd.Flags().Changed("port") && (o.port < 1 || localcluster.HTTPPort(o.port, o.nodes)+1 > 65535) {
				return cli.UsageErrorf("--port %d: use 1 to %d", o.port, 65534-netaddr.PortStep*(o.nodes-1))
			}
			if err := o.checkNamespaces(cmd); err != nil {
				return err
			}
			if err := o.readRaftMultiplier(cmd, a.Getenv("ONCED_RAFT_MULTIPLIER")); err != nil {
				return err
			}
			var err error
			baseEvery := a.Getenv(settings.EnvVariableName("archive-base-every"))
			if o.archive, err = archive.ParseSettings(archiveURL, archiveKeep, baseEvery, o.dataDir); err != nil {
				return cli.StartRefusedErrorf("%v", err)
			}

			var level slog.Level
			if err := level.UnmarshalText([]byte(o.logLevel)); err != nil {
				return cli.UsageErrorf("--log-level %s: use debug, info, warn or error", strconv.Quote(o.logLevel))
			}
			var logged slog.LevelVar
			logged.Set(level)
			if !cmd.Flags().Changed("log-level") {
				// Nodes that stop at the same time log errors about each other. These
				// mean nothing to the user who pressed Ctrl-C.
				context.AfterFunc(cmd.Context(), func() { logged.Set(slog.LevelError + 1) })
			}

			server.TuneProcess(cmd.Context())
			return runDevCluster(cmd.Context(), a, o, NewLogger(a.Stderr, &logged, false))
		},
	}

	cmd.Flags().SortFlags = false
	cmd.Flags().IntVar(&o.nodes, "nodes", 3, "number of nodes, 1 to 5")
	cmd.Flags().IntVar(&o.port, "port", 0, "HTTP port of the first node (default 4747, or the next free block)")
	cmd.Flags().StringVar(&o.dataDir, "data-dir", "", "data directory (default: in memory)")
	cmd.Flags().StringSliceVarP(&o.namespaces, "namespace", "n", nil, "namespaces to create at the start, comma-separated")
	cmd.Flags().StringVar(&archiveURL, "archive", "", server.ArchiveUsage)
	cmd.Flags().StringVar(&archiveKeep, "archive-keep", archive.DefaultKeep, server.ArchiveKeepUsage)
	cmd.Flags().StringVar(&o.logLevel, "log-level", "error", "log level: debug, info, warn or error")
	cmd.Flags().IntVar(&o.multiplier, "raft-multiplier", 1,
		"multiplier of the 200 ms Raft timeouts, 1 to 10; raise it on a busy machine (env ONCED_RAFT_MULTIPLIER)")
	o.out.AddFlag(cmd)
	return cmd
}

// readRaftMultiplier takes the multiplier from the environment unless the flag is given, and checks it.
func (o *devOptions) readRaftMultiplier(cmd *cobra.Command, variable string) (err error) {
	given := strconv.Itoa(o.multiplier)
	if !cmd.Flags().Changed("raft-multiplier") {
		given = cmp.Or(variable, given)
	}
	o.multiplier, err = strconv.Atoi(given)
	if err != nil || o.multiplier < 1 || o.multiplier > 10 {
		return cli.UsageErrorf("--raft-multiplier %s: use 1 to 10", strconv.Quote(given))
	}
	return nil
}

// runDevCluster runs all nodes until ctx ends.
func runDevCluster(ctx context.Context, a *cli.App, o devOptions, logger *slog.Logger) error {
	block, notice, err := o.bindPorts()
	if err != nil {
		return err
	}
	defer block.Close()

	if notice != "" {
		fmt.Fprintln(a.Stderr, notice)
	}
	if err := printDevStarting(a, block.Base, o); err != nil {
		return err
	}

	halted := make(chan *cluster.HaltError, o.nodes)
	instances, err := startDevNodes(ctx, block, o, logger, func(e *cluster.HaltError) { halted <- e })
	if err != nil {
		return nodeHaltExitError("dev", err)
	}

	ready := make(chan error, 1)
	var status idem.ClusterStatus
	go func() {
		readyCtx, cancel := context.WithTimeout(ctx, devReadyTimeout)
		defer cancel()
		for _, i := range instances {
			var err error
			if status, err = i.WaitUntilReady(readyCtx, nil); err != nil {
				ready <- err
				return
			}
		}
		ready <- o.createNamespaces(readyCtx, o.clusterLayout(block.Base).URLs(), a.Stderr)
	}()

	select {
	case err = <-ready:
		if ctx.Err() != nil {
			return stopDevNodes(instances)
		}
		if refused := cli.AsExitError(err); refused != nil {
			return errors.Join(refused, stopDevNodes(instances))
		}
		if err == nil {
			err = printDevReady(a, block.Base, o, status)
		}
		if err != nil {
			return errors.Join(cli.NewExitError(cli.ExitInternal, fmt.Sprintf("the nodes are not ready: %v", err), ""),
				stopDevNodes(instances))
		}
	case e := <-halted:
		return nodeHaltExitError("dev", e)
	}

	select {
	case <-ctx.Done():
		return stopDevNodes(instances)
	case e := <-halted:
		return nodeHaltExitError("dev", e)
	}
}

// bindPorts listens on the ports of the nodes. notice is a message for the user if these are
// not the default ports.
func (o *devOptions) bindPorts() (b *localcluster.Block, notice string, err error) {
	port := o.port
	savedPort, err := loadDevPort(o.dataDir, o.nodes)
	if err != nil {
		return nil, "", err
	}
	if savedPort != 0 {
		if port != 0 && port != savedPort {
			return nil, "", cli.NewExitError(
				cli.ExitRefused,
				fmt.Sprintf("the data in %s was created with --port %d, which is part of the nodes' addresses",
					o.dataDir, savedPort),
				"omit --port, or use another --data-dir",
			)
		}
		port = savedPort
	}

	if port != 0 {
		b, err = localcluster.BindBlock(port, o.nodes)
		if err != nil {
			hint := "stop what uses it, choose another --port, or leave --port out to take the next free ports"
			if savedPort != 0 {
				hint = fmt.Sprintf("stop what uses it: the data in %s was created with these ports", o.dataDir)
			}
			return nil, "", cli.NewExitError(cli.ExitRefused, err.Error(), hint)
		}
	} else {
		var busy error
		b, busy, err = localcluster.BindFreeBlock(o.nodes)
		if err != nil {
			return nil, "", cli.NewExitError(cli.ExitRefused, "no free ports: "+err.Error(), "")
		}
		if busy != nil {
			notice = fmt.Sprintf("%v: taking the next free ports, from %d on", busy, b.Base)
		}
	}

	if o.dataDir != "" && savedPort == 0 {
		if err := saveDevPort(o.dataDir, o.nodes, b.Base); err != nil {
			b.Close()
			return nil, "", err
		}
	}
	return b, notice, nil
}

// devPortFile is a file in the data directory. It holds the number of nodes and the port of
// the first start. Later starts must use the same, because the nodes know each other by
// their addresses.
const devPortFile = "dev.txt"

// loadDevPort returns the port of an earlier start with dir, or 0 if there was none.
func loadDevPort(dir string, nodes int) (int, error) {
	if dir == "" {
		return 0, nil
	}
	b, err := os.ReadFile(filepath.Join(dir, devPortFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, cli.StartRefusedErrorf("--data-dir: %v", err)
	}
	var n, port int
	if _, err := fmt.Sscanf(string(b), "nodes %d port %d\n", &n, &port); err != nil || port < 1 || port > 65535 {
		return 0, cli.StartRefusedErrorf("%s is damaged", filepath.Join(dir, devPortFile))
	}
	if n != nodes {
		return 0, cli.NewExitError(
			cli.ExitRefused,
			fmt.Sprintf("the data in %s was created with --nodes %d", dir, n),
			fmt.Sprintf("use --nodes %d, or another --data-dir", n),
		)
	}
	return port, nil
}

func saveDevPort(dir string, nodes, port int) error {
	err := fsowner.MkdirAll(dir, 0o700)
	if err == nil {
		err = fsowner.ReplaceFile(filepath.Join(dir, devPortFile), fmt.Appendf(nil, "nodes %d port %d\n", nodes, port),
			fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly})
	}
	if err != nil {
		return cli.StartRefusedErrorf("--data-dir: %v", err)
	}
	return nil
}

// startDevNodes opens all nodes at the same time, because on the first start each waits for
// the others.
func startDevNodes(
	ctx context.Context, block *localcluster.Block, o devOptions, logger *slog.Logger,
	onHalt func(*cluster.HaltError),
) ([]*server.Instance, error) {
	plan := o.clusterLayout(block.Base)
	members := make([]cluster.Member, o.nodes)
	for n, node := range plan.Nodes {
		members[n] = cluster.Member{ID: node.ID, Address: node.Peer}
	}

	instances := make([]*server.Instance, o.nodes)
	var group errgroup.Group
	for n := range instances {
		group.Go(func() (err error) {
			config := cluster.Config{
				NodeID:        members[n].ID,
				Members:       members,
				Listener:      block.Peers[n],
				HTTPAdvertise: plan.URLs()[n],
				DataDir:       plan.Nodes[n].Data,
				Archive:       o.archive,
				Multiplier:    o.multiplier,
				OnHalt:        onHalt,
			}
			instances[n], err = server.Open(ctx, server.Options{
				Cluster:        config,
				RequestTimeout: timeouts.Of(5 * time.Second),
				Logger:         logger,
				ListenHTTP:     func() (net.Listener, error) { return block.HTTP[n], nil },
			})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, errors.Join(err, stopDevNodes(instances))
	}
	return instances, nil
}

// stopDevNodes stops all nodes at the same time. The leader does not hand over leadership,
// because no node is left to take it.
func stopDevNodes(instances []*server.Instance) error {
	errs := make([]error, len(instances))
	var group sync.WaitGroup
	for n, i := range instances {
		if i != nil {
			group.Go(func() { errs[n] = i.Close(0) })
		}
	}
	group.Wait()
	return errors.Join(errs...)
}

func (o *devOptions) clusterLayout(port int) *localcluster.Plan {
	return localcluster.NewPlan(o.dataDir, port, o.nodes)
}

// printDevStarting prints at once what this process does, because the nodes need a moment to
// start, and some seconds on a busy machine.
func printDevStarting(a *cli.App, base int, o devOptions) error {
	if o.out.JSON {
		return nil
	}
	nodes, where := "1 node", "The data is in memory and is gone when this stops."
	if o.nodes > 1 {
		nodes = strconv.Itoa(o.nodes) + " nodes"
	}
	if o.dataDir != "" {
		where = "The data is kept in " + o.dataDir + "."
	}
	if len(o.namespaces) > 0 {
		where += "\nNamespaces: " + strings.Join(o.namespaces, ", ")
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Starting %s in this process. %s\n\n", nodes, where)
	for n, e := range o.clusterLayout(base).URLs() {
		fmt.Fprintf(&b, "  n%d  %s\n", n+1, e)
	}
	_, err := fmt.Fprintln(a.Stdout, b.String())
	return err
}

// printDevReady prints that the nodes are ready, and lines to paste that show a replay.
// The key is new at each start, and the lines run only what has no outcome yet. So they
// end in a replay, however often they are pasted.
func printDevReady(a *cli.App, base int, o devOptions, status idem.ClusterStatus) error {
	endpoints := o.clusterLayout(base).URLs()
	if o.out.JSON {
		return a.PrintJSON(struct {
			Endpoints []string `json:"endpoints"`
		}{endpoints})
	}
	try := fmt.Sprintf("%s exec --key charge-%s -- sh -c 'echo card charged by process $$'",
		executableNameForShell(), strings.ToLower(rand.Text()[:6]))
	_, err := fmt.Fprintf(a.Stdout, `%s

Paste these lines into another terminal. The command runs once. The second time
it does not run: you get its recorded output.

  export ONCED_ENDPOINTS=%s
  %s
  %[3]s

To watch what happens, open %[4]s in a browser.
Ctrl-C stops the cluster.
`, server.ReadyLine(status), strings.Join(endpoints, ","), try, endpoints[0])
	return err
}

// executableNameForShell returns what a user types to run this binary from any directory.
func executableNameForShell() string {
	self, err := os.Executable()
	if err != nil {
		return "onced"
	}
	if found, err := exec.LookPath("onced"); err == nil {
		a, errA := os.Stat(found)
		b, errB := os.Stat(self)
		if errA == nil && errB == nil && os.SameFile(a, b) {
			return "onced"
		}
	}
	return cmdline.Quote(self)
}
