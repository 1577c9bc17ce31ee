package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

const valkeyServer, redisGroup = "valkey-server", "keys"

// redisLock follows "Distributed Locks with Redis" for a single primary. It also waits until
// a replica has synced each write, as the benchmark does.
type redisLock struct {
	*redis.Client
	kind       claimKind
	key, owner string
}

func dialRedis(sentinels []string) *redis.Client {
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: redisGroup, SentinelAddrs: sentinels, ContextTimeoutEnabled: true, PoolSize: 100,
	})
}

func runRedisGuard(ctx context.Context, kind claimKind, sentinels []string) error {
	c := dialRedis(sentinels)
	defer c.Close()
	return runLockGuard(ctx, kind, func(key, owner string) keyLock { return redisLock{c, kind, key, owner} })
}

// take writes again if the key is its owner's, because WAIT covers only its own connection.
func (l redisLock) take(ctx context.Context) (string, error) {
	set := "'SET', KEYS[1], ARGV[1]"
	if l.kind == expiringLock {
		set += ", 'PX', ARGV[2]"
	}
	ran, value, err := l.runIf(ctx, "not v or v == ARGV[1]", set, lease.Milliseconds())
	if ran {
		return l.owner, err
	}
	return value, err
}

// runIf runs a command if the key's value v meets a condition, and otherwise returns the value.
// It fails unless the primary and a replica have synced what it ran.
func (l redisLock) runIf(ctx context.Context, condition, command string, argument any) (ran bool, value string, err error) {
	script := "local v = redis.call('GET', KEYS[1]) if " + condition + " then redis.call(" + command + ") return 1 end return v or ''"
	timeoutMs := (lease / 5).Milliseconds() // twice, within a call of lease/2

	p := l.Pipeline()
	result := p.Eval(ctx, script, []string{l.key}, l.owner, argument)
	p.Do(ctx, "WAIT", 1, timeoutMs) // without it, a replica reports its syncs only once a second
	synced := p.Do(ctx, "WAITAOF", 1, 1, timeoutMs)
	if _, err := p.Exec(ctx); err != nil {
		return false, "", err
	}
	if value, refused := result.Val().(string); refused {
		return false, value, nil
	}
	if counts, err := synced.Int64Slice(); err != nil || slices.Contains(counts, 0) {
		return false, "", errors.Join(err, fmt.Errorf("WAITAOF 1 1 timed out with %v", counts))
	}
	return true, "", nil
}

func (l redisLock) renew(ctx context.Context) error {
	_, _, err := l.runIf(ctx, "v == ARGV[1]", "'PEXPIRE', KEYS[1], ARGV[2]", lease.Milliseconds())
	return err
}

func (l redisLock) storeOutcome(ctx context.Context, value string) (bool, error) {
	ran, _, err := l.runIf(ctx, "not v or v == ARGV[1] or v == ARGV[2]", "'SET', KEYS[1], ARGV[2]", value)
	return ran, err
}

func (l redisLock) release(ctx context.Context) error {
	_, _, err := l.runIf(ctx, "v == ARGV[1]", "'DEL', KEYS[1]", "")
	return err
}

// redisSystem is Valkey: a primary, two replicas and three sentinels. No fault hits a sentinel.
type redisSystem struct {
	*rig
	kind      claimKind
	sentinels []string
}

func newRedis(r *rig, kind claimKind) system {
	logging.Disable()
	return &redisSystem{rig: r, kind: kind}
}

func askRedis(ctx context.Context, address string, command ...any) (string, error) {
	c := redis.NewClient(&redis.Options{Addr: address, Protocol: 2, MaxRetries: -1})
	defer c.Close()
	reply, err := c.Do(ctx, command...).Result()
	return fmt.Sprint(reply), err
}

// configure gives a node an empty disk. It syncs each write, and refuses writes when no
// replica has answered for a second, as Sentinel's manual advises against partitions.
func (s *redisSystem) configure(p, primary *program) error {
	conf := fmt.Sprintf(`bind 127.0.0.1
port %s
replica-announce-port %s
dir %s
save ""
appendonly yes
appendfsync always
min-replicas-to-write 1
min-replicas-max-lag 1
repl-diskless-sync-delay 0
`, portOf(p.links[0].back), portOf(p.links[0].front), p.name)
	if p != primary {
		conf += "replicaof 127.0.0.1 " + portOf(primary.links[0].front) + "\n"
	}
	data := filepath.Join(s.dir, p.name)
	return errors.Join(os.RemoveAll(data), os.Mkdir(data, 0o700), s.writeFile(p.name+".conf", conf))
}

func (s *redisSystem) start(ctx context.Context) error {
	for range 3 {
		p := s.addProgram("node", 1)
		p.args = []string{valkeyServer, filepath.Join(s.dir, p.name+".conf")}
		p.ready = func(ctx context.Context) error {
			info, err := askRedis(ctx, p.links[0].back, "INFO", "replication")
			if err == nil && !strings.Contains(info, "master_link_status:up") && strings.Count(info, "state=online") != 2 {
				return errors.New(info)
			}
			return err
		}
		if err := s.configure(p, s.programsIn("node")[0]); err != nil {
			return err
		}
	}
	if err := startAndAwaitReady(ctx, s.programsIn("node")...); err != nil {
		return err
	}

	for range 3 {
		if err := s.addSentinel(); err != nil {
			return err
		}
	}
	if err := startAndAwaitReady(ctx, s.programsIn("sentinel")...); err != nil {
		return err
	}

	return s.startLockGuards(ctx, "redis-guard", s.kind, s.sentinels)
}

// addSentinel adds one that suspects the primary after 1.5 s, as etcd does its leader on average.
// With 1 s it would suspect each new primary, whose first ping it sends only after a second.
func (s *redisSystem) addSentinel() error {
	p, address := s.addProgram("sentinel", 0), s.nextAddress()
	s.sentinels = append(s.sentinels, address)
	p.args = []string{valkeyServer, filepath.Join(s.dir, p.name+".conf"), "--sentinel"}
	p.ready = func(ctx context.Context) error {
		for list, healthy := range map[string]string{"REPLICAS": "flags slave ", "SENTINELS": "flags sentinel "} {
			known, err := askRedis(ctx, address, "SENTINEL", list, redisGroup)
			// Valkey still shows what the other sentinels said of the former primary.
			if strings.Count(strings.ReplaceAll(known, ",master_down", ""), healthy) != 2 {
				return errors.Join(err, errors.New(known))
			}
		}
		return nil
	}
	return s.writeFile(p.name+".conf", fmt.Sprintf(`bind 127.0.0.1
port %s
sentinel monitor %s 127.0.0.1 %s 2
sentinel down-after-milliseconds %[2]s 1500
sentinel failover-timeout %[2]s 3000
sentinel parallel-syncs %[2]s 2
`, portOf(address), redisGroup, portOf(s.programsIn("node")[0].links[0].front)))
}

func (s *redisSystem) isLeader(ctx context.Context, node *program) bool {
	primary, _ := askRedis(ctx, s.sentinels[0], "SENTINEL", "GET-MASTER-ADDR-BY-NAME", redisGroup)
	return primary == "[127.0.0.1 "+portOf(node.links[0].front)+"]"
}

// handOver stops the writes first, so that the replica has them all.
func (s *redisSystem) handOver(ctx context.Context, node *program) error {
	if _, err := askRedis(ctx, node.links[0].back, "CLIENT", "PAUSE", waitTimeout.Milliseconds(), "WRITE"); err != nil {
		return err
	}
	// If this is refused, the sentinels soon find the silent primary by themselves.
	_, _ = askRedis(ctx, s.sentinels[0], "SENTINEL", "FAILOVER", redisGroup)
	_, err := s.leaderAmong(ctx, without(s.programsIn("node"), node))
	return err
}

func (s *redisSystem) replace(ctx context.Context, node *program) error {
	primary, err := s.leaderAmong(ctx, without(s.programsIn("node"), node))
	if err != nil {
		return err
	}
	if err := s.configure(node, primary); err != nil {
		return err
	}
	return startAndAwaitReady(ctx, node)
}

func (s *redisSystem) readKeyStates(ctx context.Context, orders []*order) error {
	c := dialRedis(s.sentinels)
	defer c.Close()
	for _, o := range orders {
		value, err := c.GetRange(ctx, lockName(o.Customer, o.Key), 0, 31).Result()
		if err != nil {
			return err
		}
		o.State = s.kind.stateOf(value)
	}
	return nil
}
