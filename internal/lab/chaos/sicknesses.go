package chaos

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// sickness is one way in which something that a node needs does not work.
type sickness struct {
	row, column string
	about       string // a few words, for the table
	needs       need

	equip   func(t *trial, nodes []*Node) error       // before the nodes start; may be nil
	prepare func(ctx context.Context, t *trial) error // before the load starts; may be nil
	inject  injector

	reconnects  bool          // it shows only when another node has restarted
	killsLeader bool          // so writes may fail until the election
	fastAgain   time.Duration // if set, writes must come to take less than this
}

// injector starts a sickness. What it runs in the background ends with ctx.
type injector func(ctx context.Context, t *trial) (cure, error)

// cure ends a sickness, and returns the proof that it had an effect, or "".
type cure func() (proof string, err error)

var rowTitles = map[string]string{
	"reads": "disk reads", "writes": "disk writes", "syncs": "syncs", "space": "free space",
	"peer-port": "the port for nodes", "http-port": "the port for callers", "outwards": "connections outwards",
	"names": "the name server", "log": "the log's reader", "files": "file descriptors", "processor": "the processor",
	"backups": "the backup directory", "archive": "the archive's directory",
}

// System calls, and what strace does to them.
const (
	readCalls  = "pread64"
	writeCalls = "pwrite64"
	syncCalls  = "fdatasync,fsync"
	hangs      = "delay_enter=600s"
	fails      = "error=EIO"
)

// What a firewall does to packets.
const (
	losesSome = "numgen random mod 100 < 10 counter drop"
	dropsAll  = "counter drop"
	refuses   = "counter reject with tcp reset"
)

var sicknesses = []*sickness{
	{row: "reads", column: slow, about: "300 ms each", prepare: coolCaches, inject: readingOldKeys("delay_enter=300ms")},
	{row: "reads", column: hanging, about: "never return", prepare: coolCaches, inject: readingOldKeys(hangs)},
	{row: "reads", column: failing, about: "EIO", prepare: coolCaches, inject: readingOldKeys(fails)},
	{row: "writes", column: slow, about: "300 ms each", inject: traced(writeCalls, "delay_enter=300ms")},
	{row: "writes", column: hanging, about: "frozen", needs: disks, inject: frozenDisk},
	{row: "writes", column: failing, about: "EIO", inject: traced(writeCalls, fails)},
	{row: "syncs", column: slow, about: "700 ms each", inject: traced(syncCalls, "delay_enter=700ms"), fastAgain: 350 * time.Millisecond},
	{row: "syncs", column: hanging, about: "never return", inject: traced(syncCalls, hangs)},
	{row: "syncs", column: failing, about: "EIO", inject: traced(syncCalls, fails)},
	{row: "space", column: failing, about: "none left", needs: disks, inject: fullDisk},
	{row: "peer-port", column: slow, about: "10 % lost", inject: firewall("input", 4748, losesSome)},
	{row: "peer-port", column: hanging, about: "dropped", inject: firewall("input", 4748, dropsAll)},
	{row: "peer-port", column: failing, about: "reset", inject: firewall("input", 4748, refuses)},
	{row: "http-port", column: slow, about: "10 % lost", inject: firewall("input", 4747, losesSome)},
	{row: "http-port", column: hanging, about: "dropped", inject: firewall("input", 4747, dropsAll)},
	{row: "http-port", column: failing, about: "reset", inject: firewall("input", 4747, refuses)},
	{row: "outwards", column: slow, about: "10 % lost", inject: firewall("output", 4748, losesSome)},
	{row: "outwards", column: hanging, about: "dropped", inject: firewall("output", 4748, dropsAll)},
	{row: "outwards", column: failing, about: "reset", inject: firewall("output", 4748, refuses)},
	{row: "names", column: slow, about: "3 s each", equip: useNames, inject: sickNameServer, reconnects: true},
	{row: "names", column: hanging, about: "silent", equip: useNames, inject: sickNameServer, reconnects: true},
	{row: "names", column: failing, about: "no such name", equip: useNames, inject: sickNameServer, reconnects: true},
	{row: "log", column: slow, about: "100 bytes a second", equip: pipeLogs, inject: sickLogReader, reconnects: true},
	{row: "log", column: hanging, about: "stopped", equip: pipeLogs, inject: sickLogReader, reconnects: true},
	{row: "log", column: failing, about: "gone", equip: pipeLogs, inject: sickLogReader, reconnects: true},
	{row: "files", column: failing, about: "none left", inject: withoutDescriptors, reconnects: true},
	{row: "processor", column: slow, about: "1 %", needs: cgroups, inject: throttled},
	{row: "processor", column: hanging, about: "stopped", inject: signalled(syscall.SIGSTOP)},
	{row: "processor", column: failing, about: "killed", inject: signalled(syscall.SIGKILL)},
	{row: "backups", column: slow, about: "writes wait 3 s", equip: useShares, inject: sickShares},
	{row: "backups", column: hanging, about: "no call returns", equip: useShares, inject: sickShares},
	{row: "backups", column: failing, about: "ENOTCONN", equip: useShares, inject: sickShares},
	{row: "archive", column: slow, about: "writes wait 3 s", equip: useShares, inject: sickShares},
	{row: "archive", column: hanging, about: "no call returns", equip: useShares, inject: sickShares},
	{row: "archive", column: failing, about: "ENOTCONN", equip: useShares, inject: sickShares},
}

// sharedSicknesses strike all nodes alike.
var sharedSicknesses = []*sickness{
	{row: "nothing", column: "wrong", about: "nothing is wrong; no election", inject: nothingWrong},
	{row: "syncs", column: slow, about: "all syncs take 150 ms; no election", inject: slowDisks},
	{row: "election", column: slow, about: "all syncs take 150 ms, and the leader is killed", inject: slowDisks, killsLeader: true},
	{row: "backups", column: hanging, about: "all backup directories hang; no election", equip: useShares, inject: sickShares},
	{row: "archive", column: hanging, about: "the archive hangs for all nodes; no election", equip: useShares, inject: sickShares},
}

// counted returns a proof with the number n, or "" if it is 0.
func counted(n int, what string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%d %s", n, what)
}

func nothingWrong(context.Context, *trial) (cure, error) {
	return func() (string, error) { return "nothing was done", nil }, nil
}

func traced(calls, inject string) injector {
	return func(ctx context.Context, t *trial) (cure, error) { return t.trace(ctx, t.sick, calls, inject) }
}

// trace changes what system calls of n do. It returns once strace has attached.
func (t *trial) trace(ctx context.Context, n *Node, calls, inject string) (cure, error) {
	s, err := t.rig.tamperWith(n, calls, inject)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, biteTime)
	defer cancel()
	err = poll(ctx, func() (bool, error) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.process().Pid()))
		return !strings.Contains(string(status), "TracerPid:\t0\n"), nil
	})
	if err != nil {
		s.p.Kill()
		return nil, fmt.Errorf("strace did not attach: %w", err)
	}

	return func() (string, error) {
		if _, err := s.stop(); err != nil {
			return "", err
		}
		log, err := os.ReadFile(s.log) // it also has the calls that never returned
		times := 0
		for call := range strings.SplitSeq(calls, ",") {
			times += strings.Count(string(log), " "+call+"(")
		}
		return counted(times, "calls were changed"), err
	}, nil
}

func slowDisks(ctx context.Context, t *trial) (cure, error) {
	leader, err := t.rig.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}

	var cures []cure
	cureAll := func() (proof string, errs error) {
		for _, c := range cures {
			p, err := c()
			proof, errs = p, errors.Join(errs, err)
		}
		return proof, errs
	}

	for _, n := range append(slices.DeleteFunc(t.healthy(), func(n *Node) bool { return n == leader }), leader) {
		if n == leader && t.result.killsLeader {
			t.sick = leader
			leader.kill()
			break
		}
		c, err := t.trace(ctx, n, syncCalls, "delay_enter=150ms")
		if err != nil {
			_, _ = cureAll()
			return nil, err
		}
		cures = append(cures, c)
	}
	return cureAll, nil
}

const oldKeys = 200

func oldKey(i int) string { return fmt.Sprintf("old-key-%04d", i%oldKeys) }

// oldResponse returns about a page of text that does not compress well.
func oldResponse() string {
	var response strings.Builder
	for response.Len() < 4000 {
		response.WriteString(strings.ToLower(rand.Text()))
	}
	return response.String()
}

// coolCaches stores responses and restarts the sick node, which must then read them from
// its disk, as a node with a large state does.
func coolCaches(ctx context.Context, t *trial) error {
	var outcomes []map[string]string
	for i := range oldKeys {
		outcomes = append(outcomes, map[string]string{"key": oldKey(i), "verdict": "committed", "response": oldResponse()})
	}

	nodes := t.rig.nodes
	for _, step := range []string{"hold", "settle", "open"} {
		body := map[string]any{"actor": "matrix", "reason": "old keys"}
		if step == "settle" {
			body["outcomes"] = outcomes
		}
		if err := nodes.send(ctx, http.MethodPost, t.sick, "/v1/namespaces/default/"+step, toJSON(body)); err != nil {
			return err
		}
	}
	if _, err := nodes.get(ctx, t.sick, "/v1/namespaces/default/records/"+oldKey(0)); err != nil { // it has applied them
		return err
	}

	if err := t.sick.stop(ctx); err != nil {
		return err
	}
	if err := nodes.startAll(ctx); err != nil || t.result.on != onLeader {
		return err
	}
	return nodes.moveLeader(ctx, t.sick)
}

// readingOldKeys changes the node's reads, and sends it a duplicate of an old key each second.
func readingOldKeys(inject string) injector {
	return func(ctx context.Context, t *trial) (cure, error) {
		nodes := t.rig.nodes
		c, err := t.trace(ctx, t.sick, readCalls, inject)
		go func() {
			for i := 1; ctx.Err() == nil; i += 7 {
				_ = nodes.send(ctx, http.MethodPost, t.sick, "/v1/namespaces/default/reserve", `{"key":"`+oldKey(i)+`"}`)
				_ = pause(ctx, time.Second)
			}
		}()
		return c, err
	}
}

func frozenDisk(_ context.Context, t *trial) (cure, error) {
	d := t.sick.disk
	if err := d.freeze(); err != nil {
		return nil, err
	}
	written := make(chan bool, 1)
	go func() { written <- d.writable() }()
	return func() (string, error) {
		waited := len(written) == 0
		if err := d.thaw(); err != nil {
			return "", err
		}
		<-written
		if !waited {
			return "", nil
		}
		return "a write waited until the end", nil
	}, nil
}

func fullDisk(_ context.Context, t *trial) (cure, error) {
	bytes, err := t.sick.disk.fill()
	return func() (string, error) { return counted(int(bytes>>20), "MiB were filled"), t.sick.disk.empty() }, err
}

// firewall treats packets to a port, in the sick node's own network namespace. hook is
// input for connections to the node, and output for those that it opens.
func firewall(hook string, port int, action string) injector {
	return firewallRule(hook, fmt.Sprintf("tcp dport %d %s", port, action))
}

func firewallRule(hook, rule string) injector {
	return func(_ context.Context, t *trial) (cure, error) {
		nft := func(script string) (string, error) {
			out, err := exec.Command("ip", "netns", "exec", t.net.namespace(t.rig.place(t.sick)), "nft", script).CombinedOutput()
			if err != nil {
				return "", fmt.Errorf("nft %s: %w: %s", script, err, out)
			}
			return string(out), nil
		}
		_, err := nft(fmt.Sprintf(
			"add table ip sick; add chain ip sick c { type filter hook %s priority 0; }; add rule ip sick c %s",
			hook, rule))
		return func() (string, error) {
			rules, err := nft("list table ip sick")
			if err != nil {
				return "", err
			}
			_, after, _ := strings.Cut(rules, "counter packets ")
			number, _, _ := strings.Cut(after, " ")
			packets, _ := strconv.Atoi(number)
			_, err = nft("delete table ip sick")
			return counted(packets, "packets were stopped"), err
		}, err
	}
}

func withoutDescriptors(_ context.Context, t *trial) (cure, error) {
	pid := strconv.Itoa(t.sick.process().Pid())
	before, err := softLimit(pid)
	if err != nil {
		return nil, err
	}
	return func() (proof string, err error) {
		if t.rig.unreachable(t.sick) {
			proof = "a new connection was not answered"
		}
		if t.sick.running() {
			err = command("prlimit", "--pid", pid, "--nofile="+before+":")
		}
		return proof, err
	}, command("prlimit", "--pid", pid, "--nofile=3:")
}

func throttled(_ context.Context, t *trial) (cure, error) {
	g, err := newGroup("cpu", t.sick.process().Pid(),
		map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "1000"})
	return func() (string, error) {
		proof := counted(int(g.read("cpu.stat", "nr_throttled")), "times throttled")
		return proof, g.leave(t.sick)
	}, err
}

func signalled(s syscall.Signal) injector {
	return func(_ context.Context, t *trial) (cure, error) {
		p := t.sick.process()
		return func() (string, error) {
			switch {
			case !p.Running():
				return "it was dead", nil
			case p.Paused():
				return "it stood still", p.Signal(syscall.SIGCONT)
			}
			return "", nil
		}, p.Signal(s)
	}
}
