package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"syscall"

	goredis "github.com/redis/go-redis/v9"

	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/internal/localcluster"
)

// redis is a server that syncs its append-only file before it answers.
type redis struct {
	server  *localcluster.Process
	address string
}

var redisSettings = []string{"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--auto-aof-rewrite-percentage", "0"}

func (r *redis) begin(ctx context.Context, dir string) error {
	port, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	r.address = fmt.Sprintf("127.0.0.1:%d", port)
	args := append([]string{"--bind", "127.0.0.1", "--port", fmt.Sprint(port), "--dir", dir}, redisSettings...)
	if r.server, err = launch(dir, "redis", nil, "redis-server", args...); err != nil {
		return err
	}
	return await(ctx, "redis", []*localcluster.Process{r.server}, func(ctx context.Context) error {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

func (r *redis) end() {
	if r.server != nil {
		localcluster.Stop(syscall.SIGTERM, r.server)
	}
}

func (r *redis) pids() []int { return []int{r.server.Pid()} }

func (r *redis) facts() facts {
	said, _ := output("redis-server", "--version")
	return facts{"Redis", version(said, "v="), "one node, `appendonly yes`, `appendfsync always`, `save \"\"`, no rewriting of the file"}
}

// commitScript writes the outcome if this caller still holds the key.
var commitScript = goredis.NewScript(`if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3]) end return redis.error_reply('not mine')`)

func (r *redis) run(ctx context.Context, j job) (*bench.Result, error) {
	return runCallers(ctx, j, false, func() (calls, error) {
		// With the default pool, fewer writes would share a sync.
		c := goredis.NewClient(&goredis.Options{Addr: r.address, PoolSize: j.callers})
		return calls{
			guard: func(ctx context.Context, key string) error { return redisGuard(ctx, c, key, j.work == guardHonest) },
			replay: func(ctx context.Context, key string) error {
				got, err := c.Get(ctx, key).Result()
				return checked(err, got == responseTo(key))
			},
			batch: func(ctx context.Context, keys []string) error { return redisPipelines(ctx, c, keys) },
			close: func() { c.Close() },
		}, nil
	})
}

// redisGuard is a guarded operation: SET NX, and then the commit.
func redisGuard(ctx context.Context, c *goredis.Client, key string, compare bool) error {
	claimed, err := c.SetNX(ctx, key, claim(key), ttl).Result()
	if err := checked(err, claimed); err != nil {
		return err
	}
	if compare {
		return commitScript.Run(ctx, c, []string{key}, claim(key), responseTo(key), ttl.Milliseconds()).Err()
	}
	return c.Set(ctx, key, responseTo(key), ttl).Err()
}

// redisPipelines claims the keys in one pipeline, and commits them in a second.
func redisPipelines(ctx context.Context, c *goredis.Client, keys []string) error {
	p := c.Pipeline()
	claims := make([]*goredis.BoolCmd, len(keys))
	for i, key := range keys {
		claims[i] = p.SetNX(ctx, key, claim(key), ttl)
	}
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	for i, key := range keys {
		if !claims[i].Val() {
			return errWrong
		}
		p.Set(ctx, key, responseTo(key), ttl)
	}
	_, err := p.Exec(ctx)
	return err
}

// version returns the word after mark, or the whole text.
func version(said, mark string) string {
	_, rest, ok := strings.Cut(said, mark)
	if !ok {
		return said
	}
	word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	return strings.TrimSpace(strings.SplitN(word, "\n", 2)[0])
}
