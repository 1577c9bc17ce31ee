package peers

import (
	"context"
	"fmt"
	"strconv"
	"syscall"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/onced/onced/internal/localcluster"
)

// valkey is a primary and its replicas. Each syncs its append-only file before it responds.
type valkey struct {
	bin      string
	replicas int
	nodes    []*localcluster.Process
	address  string // of the primary
}

var valkeySettings = []string{
	"--appendonly", "yes", "--appendfsync", "always", "--save", "",
	"--auto-aof-rewrite-percentage", "0", "--repl-diskless-sync-delay", "0",
}

// valkeyTimeout is how long a command may take. Then it is an error, and is not sent again.
const valkeyTimeout = 5 * time.Second

func (v *valkey) start(ctx context.Context, dir string) error {
	port, err := localcluster.FreePorts(1 + v.replicas)
	if err != nil {
		return err
	}
	v.address = localcluster.Address(port)

	for i := range 1 + v.replicas {
		name := fmt.Sprintf("n%d", i+1)
		args := append([]string{
			"--bind", "127.0.0.1", "--port", strconv.Itoa(port + i),
			"--appenddirname", name, "--dbfilename", name + ".rdb",
		}, valkeySettings...)
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(port))
		}
		p, err := startProcess(dir, name, nil, v.bin, args...)
		if err != nil {
			return err
		}
		v.nodes = append(v.nodes, p)

		// A replica that finds no primary waits for a second.
		listening := func(context.Context) error { return checkListening(localcluster.Address(port + i)) }
		if err := awaitReady(ctx, "valkey", v.nodes, listening); err != nil {
			return err
		}
	}

	c := v.dial(1)
	defer c.Close()
	return awaitReady(ctx, "valkey", v.nodes, func(ctx context.Context) error {
		return writeDurably(ctx, c, v.replicas, goredis.NewCmd(ctx, "set", "ready", "yes"))
	})
}

// stop kills the nodes: a primary would wait for its replicas.
func (v *valkey) stop() { localcluster.Stop(syscall.SIGKILL, v.nodes...) }

func (v *valkey) pids() []int { return pidsOf(v.nodes) }

func (v *valkey) info() systemInfo {
	said, _ := commandOutput(v.bin, "--version")
	if v.replicas > 0 {
		return systemInfo{
			nameReplicas, parseVersion(said, "v="),
			"the same, with two replicas; a write waits until one of them has synced it",
		}
	}
	return systemInfo{
		nameValkey, parseVersion(said, "v="),
		"one node, `appendonly yes`, `appendfsync always`, `save \"\"`, no rewriting of the file",
	}
}

func (v *valkey) dial(connections int) *goredis.Client {
	return goredis.NewClient(&goredis.Options{
		Addr:        v.address,
		PoolSize:    connections,
		MaxRetries:  -1,
		ReadTimeout: valkeyTimeout,
	})
}

func (v *valkey) connect(ctx context.Context, j callerJob) (callers, error) {
	return connectGoroutines(ctx, j, false, func() (systemClient, error) {
		// With the default pool, fewer writes would share a sync.
		c := v.dial(j.callers)
		write := func(ctx context.Context, cmds ...goredis.Cmder) error {
			return writeDurably(ctx, c, min(1, v.replicas), cmds...)
		}
		read := func(ctx context.Context, cmds ...goredis.Cmder) error { return sendPipeline(ctx, c, cmds) }

		if j.work == guardBatched {
			// With two, the server has work while callers read their responses. But two that
			// wait for replicas stall each other, and reach a third of the rate of one.
			pipelines := 2
			if v.replicas > 0 {
				pipelines = 1
			}
			write, read = batchConcurrentCalls(pipelines, write), batchConcurrentCalls(pipelines, read)
		}

		return systemClient{
			guard: func(ctx context.Context, key string) error {
				claimed := goredis.NewBoolCmd(ctx, "set", key, claimValue(key), "px", ttl.Milliseconds(), "nx")
				if err := checkResponse(write(ctx, claimed), claimed.Val()); err != nil {
					return err
				}
				return write(ctx, goredis.NewStatusCmd(ctx, "set", key, responseTo(key), "px", ttl.Milliseconds()))
			},
			replay: func(ctx context.Context, key string) error {
				got := goredis.NewStringCmd(ctx, "get", key)
				return checkResponse(read(ctx, got), got.Val() == responseTo(key))
			},
			close: func() { c.Close() },
		}, nil
	})
}

// sendPipeline sends commands together over one connection, and returns the first error.
func sendPipeline(ctx context.Context, c *goredis.Client, cmds []goredis.Cmder) error {
	if len(cmds) == 1 {
		return c.Process(ctx, cmds[0])
	}
	p := c.Pipeline()
	if err := p.BatchProcess(ctx, cmds...); err != nil {
		return err
	}
	_, err := p.Exec(ctx)
	return err
}

// writeDurably returns when the primary and so many replicas have synced the commands.
func writeDurably(ctx context.Context, c *goredis.Client, replicas int, cmds ...goredis.Cmder) error {
	if replicas == 0 {
		return sendPipeline(ctx, c, cmds)
	}
	// A replica reports what it has synced only when it is asked, or once a second. WAITAOF alone
	// asks too early. After WAIT the replica has the write, and has synced it.
	timeoutMs := (valkeyTimeout / 2).Milliseconds()
	synced := goredis.NewIntSliceCmd(ctx, "waitaof", 1, replicas, timeoutMs)
	if err := sendPipeline(ctx, c, append(cmds, goredis.NewIntCmd(ctx, "wait", replicas, timeoutMs), synced)); err != nil {
		return err
	}
	if got := synced.Val(); len(got) != 2 || got[0] < 1 || got[1] < int64(replicas) {
		return fmt.Errorf("WAITAOF 1 %d timed out with %v", replicas, got)
	}
	return nil
}
