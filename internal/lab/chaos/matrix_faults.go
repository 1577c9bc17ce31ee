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

// matrixFault is one way in which something that a node needs does not work.
type matrixFault struct {
	row, column string
	about       string // a few words, for the table
	needs       faultRequirement

	configure func(t *cellRun, nodes []*Node) error       // before the nodes start; may be nil
	prepare   func(ctx context.Context, t *cellRun) error // before the load starts; may be nil
	inject    matrixInjector

	needsPeerRestart bool          // it shows only when another node has restarted
	killsLeader      bool          // so writes may fail until the election
	fastWriteLimit   time.Duration // if set, writes must come to take less than this
}

// matrixInjector starts a fault. What it runs in the background ends with ctx.
type matrixInjector func(ctx context.Context, t *cellRun) (healFunc, error)

// healFunc ends a fault, and returns the proof that it had an effect, or "".
type healFunc func() (proof string, err error)

var rowTitles = map[string]string{
	"reads": "disk reads", "writes": "disk writes", "syncs": "syncs", "space": "free space",
	"peer-port": "the port for nodes", "http-port": "the port for callers", "outwards": "connections outwards",
	"names": "the name server", "log": "the log's reader", "files": "file descriptors", "processor": "the processor",
	"backups": "the backup directory", "archive": "the archive's directory",
}

// System calls, and what strace does to them.
const (
	readSyscalls  = "pread64"
	writeSyscalls = "pwrite64"
	syncSyscalls  = "fdatasync,fsync"
	straceHang    = "delay_enter=600s"
	straceEIO     = "error=EIO"
)

// What a firewall does to packets.
const (
	nftDropSome = "numgen random mod 100 < 10 counter drop"
	nftDropAll  = "counter drop"
	nftReset    = "counter reject with tcp reset"
)

var matrixFaults = []*matrixFault{
	{row: "reads", column: modeSlow, about: "300 ms each", prepare: storeOldKeysAndRestartVictim, inject: diskReadFaultWithDuplicates("delay_enter=300ms")},
	{row: "reads", column: modeHanging, about: "never return", prepare: storeOldKeysAndRestartVictim, inject: diskReadFaultWithDuplicates(straceHang)},
	{row: "reads", column: modeFailing, about: "EIO", prepare: storeOldKeysAndRestartVictim, inject: diskReadFaultWithDuplicates(straceEIO)},
	{row: "writes", column: modeSlow, about: "300 ms each", inject: syscallFault(writeSyscalls, "delay_enter=300ms")},
	{row: "writes", column: modeHanging, about: "frozen", needs: needsDisks, inject: freezeVictimDisk},
	{row: "writes", column: modeFailing, about: "EIO", inject: syscallFault(writeSyscalls, straceEIO)},
	{row: "syncs", column: modeSlow, about: "700 ms each", inject: syscallFault(syncSyscalls, "delay_enter=700ms"), fastWriteLimit: 350 * time.Millisecond},
	{row: "syncs", column: modeHanging, about: "never return", inject: syscallFault(syncSyscalls, straceHang)},
	{row: "syncs", column: modeFailing, about: "EIO", inject: syscallFault(syncSyscalls, straceEIO)},
	{row: "space", column: modeFailing, about: "none left", needs: needsDisks, inject: fillVictimDisk},
	{row: "peer-port", column: modeSlow, about: "10 % lost", inject: portFirewallFault("input", 4748, nftDropSome)},
	{row: "peer-port", column: modeHanging, about: "dropped", inject: portFirewallFault("input", 4748, nftDropAll)},
	{row: "peer-port", column: modeFailing, about: "reset", inject: portFirewallFault("input", 4748, nftReset)},
	{row: "http-port", column: modeSlow, about: "10 % lost", inject: portFirewallFault("input", 4747, nftDropSome)},
	{row: "http-port", column: modeHanging, about: "dropped", inject: portFirewallFault("input", 4747, nftDropAll)},
	{row: "http-port", column: modeFailing, about: "reset", inject: portFirewallFault("input", 4747, nftReset)},
	{row: "outwards", column: modeSlow, about: "10 % lost", inject: portFirewallFault("output", 4748, nftDropSome)},
	{row: "outwards", column: modeHanging, about: "dropped", inject: portFirewallFault("output", 4748, nftDropAll)},
	{row: "outwards", column: modeFailing, about: "reset", inject: portFirewallFault("output", 4748, nftReset)},
	{row: "names", column: modeSlow, about: "3 s each", configure: useNameServers, inject: injectNameServerFault, needsPeerRestart: true},
	{row: "names", column: modeHanging, about: "silent", configure: useNameServers, inject: injectNameServerFault, needsPeerRestart: true},
	{row: "names", column: modeFailing, about: "no such name", configure: useNameServers, inject: injectNameServerFault, needsPeerRestart: true},
	{row: "log", column: modeSlow, about: "100 bytes a second", configure: pipeLogs, inject: injectLogReaderFault, needsPeerRestart: true},
	{row: "log", column: modeHanging, about: "stopped", configure: pipeLogs, inject: injectLogReaderFault, needsPeerRestart: true},
	{row: "log", column: modeFailing, about: "gone", configure: pipeLogs, inject: injectLogReaderFault, needsPeerRestart: true},
	{row: "files", column: modeFailing, about: "none left", inject: limitVictimDescriptors, needsPeerRestart: true},
	{row: "processor", column: modeSlow, about: "1 %", needs: needsCgroups, inject: throttleVictimCPU},
	{row: "processor", column: modeHanging, about: "stopped", inject: signalFault(syscall.SIGSTOP)},
	{row: "processor", column: modeFailing, about: "killed", inject: signalFault(syscall.SIGKILL)},
	{row: "backups", column: modeSlow, about: "writes wait 3 s", configure: useFileShares, inject: injectShareFault},
	{row: "backups", column: modeHanging, about: "no call returns", configure: useFileShares, inject: injectShareFault},
	{row: "backups", column: modeFailing, about: "ENOTCONN", configure: useFileShares, inject: injectShareFault},
	{row: "archive", column: modeSlow, about: "writes wait 3 s", configure: useFileShares, inject: injectShareFault},
	{row: "archive", column: modeHanging, about: "no call returns", configure: useFileShares, inject: injectShareFault},
	{row: "archive", column: modeFailing, about: "ENOTCONN", configure: useFileShares, inject: injectShareFault},
}

// allNodeMatrixFaults hit all nodes alike.
var allNodeMatrixFaults = []*matrixFault{
	{row: "nothing", column: "wrong", about: "nothing is wrong; no election", inject: injectNothing},
	{row: "syncs", column: modeSlow, about: "all syncs take 150 ms; no election", inject: slowAllSyncs},
	{row: "election", column: modeSlow, about: "all syncs take 150 ms, and the leader is killed", inject: slowAllSyncs, killsLeader: true},
	{row: "backups", column: modeHanging, about: "all backup directories hang; no election", configure: useFileShares, inject: injectShareFault},
	{row: "archive", column: modeHanging, about: "the archive hangs for all nodes; no election", configure: useFileShares, inject: injectShareFault},
}

// proofIfNonzero returns a proof with the number n, or "" if it is 0.
func proofIfNonzero(n int, what string) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%d %s", n, what)
}

func injectNothing(context.Context, *cellRun) (healFunc, error) {
	return func() (string, error) { return "nothing was done", nil }, nil
}

func syscallFault(calls, inject string) matrixInjector {
	return func(ctx context.Context, cr *cellRun) (healFunc, error) {
		return cr.straceNode(ctx, cr.victim, calls, inject)
	}
}

// straceNode changes what system calls of n do. It returns once strace has attached.
func (cr *cellRun) straceNode(ctx context.Context, n *Node, calls, inject string) (healFunc, error) {
	s, err := cr.env.straceSyscalls(n, calls, inject)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, faultEffectTimeout)
	defer cancel()
	err = poll(ctx, func() (bool, error) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.process().Pid()))
		return !strings.Contains(string(status), "TracerPid:\t0\n"), nil
	})
	if err != nil {
		s.process.Kill()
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
		return proofIfNonzero(times, "calls were changed"), err
	}, nil
}

func slowAllSyncs(ctx context.Context, cr *cellRun) (healFunc, error) {
	leader, err := cr.env.nodes.awaitLeader(ctx)
	if err != nil {
		return nil, err
	}

	var heals []healFunc
	healAll := func() (proof string, errs error) {
		for _, c := range heals {
			p, err := c()
			proof, errs = p, errors.Join(errs, err)
		}
		return proof, errs
	}

	for _, n := range append(slices.DeleteFunc(cr.healthyNodes(), func(n *Node) bool { return n == leader }), leader) {
		if n == leader && cr.result.killsLeader {
			cr.victim = leader
			leader.kill()
			break
		}
		c, err := cr.straceNode(ctx, n, syncSyscalls, "delay_enter=150ms")
		if err != nil {
			_, _ = healAll()
			return nil, err
		}
		heals = append(heals, c)
	}
	return healAll, nil
}

const oldKeyCount = 200

func oldKey(i int) string { return fmt.Sprintf("old-key-%04d", i%oldKeyCount) }

// incompressibleResponse returns about a page of text that does not compress well.
func incompressibleResponse() string {
	var response strings.Builder
	for response.Len() < 4000 {
		response.WriteString(strings.ToLower(rand.Text()))
	}
	return response.String()
}

// storeOldKeysAndRestartVictim stores responses and restarts the unhealthy node, which must then read them from
// its disk, as a node with a large state does.
func storeOldKeysAndRestartVictim(ctx context.Context, cr *cellRun) error {
	var outcomes []map[string]string
	for i := range oldKeyCount {
		outcomes = append(outcomes,
			map[string]string{"key": oldKey(i), "verdict": "committed", "response": incompressibleResponse()})
	}

	nodes := cr.env.nodes
	for _, step := range []string{"hold", "settle", "open"} {
		body := map[string]any{"actor": "matrix", "reason": "old keys"}
		if step == "settle" {
			body["outcomes"] = outcomes
		}
		if err := nodes.httpSend(ctx, http.MethodPost, cr.victim, "/v1/namespaces/default/"+step, toJSON(body)); err != nil {
			return err
		}
	}
	// This read shows that the node has applied them.
	if _, err := nodes.httpGet(ctx, cr.victim, "/v1/namespaces/default/records/"+oldKey(0)); err != nil {
		return err
	}

	if err := cr.victim.stop(ctx); err != nil {
		return err
	}
	if err := nodes.startAll(ctx); err != nil || cr.result.target != onLeader {
		return err
	}
	return nodes.moveLeader(ctx, cr.victim)
}

// diskReadFaultWithDuplicates changes the node's reads, and sends it a duplicate of an old key each second.
func diskReadFaultWithDuplicates(inject string) matrixInjector {
	return func(ctx context.Context, cr *cellRun) (healFunc, error) {
		nodes := cr.env.nodes
		c, err := cr.straceNode(ctx, cr.victim, readSyscalls, inject)
		go func() {
			for i := 1; ctx.Err() == nil; i += 7 {
				_ = nodes.httpSend(ctx, http.MethodPost, cr.victim, "/v1/namespaces/default/reserve",
					`{"key":"`+oldKey(i)+`"}`)
				_ = sleepCtx(ctx, time.Second)
			}
		}()
		return c, err
	}
}

func freezeVictimDisk(_ context.Context, cr *cellRun) (healFunc, error) {
	d := cr.victim.disk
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

func fillVictimDisk(_ context.Context, cr *cellRun) (healFunc, error) {
	bytes, err := cr.victim.disk.fillFreeSpace()
	return func() (string, error) {
		return proofIfNonzero(int(bytes>>20), "MiB were filled"), cr.victim.disk.removeFiller()
	}, err
}

// portFirewallFault treats packets to a port, in the unhealthy node's own network namespace. hook is
// input for connections to the node, and output for those that it opens.
func portFirewallFault(hook string, port int, action string) matrixInjector {
	return firewallRuleFault(hook, fmt.Sprintf("tcp dport %d %s", port, action))
}

func firewallRuleFault(hook, rule string) matrixInjector {
	return func(_ context.Context, cr *cellRun) (healFunc, error) {
		nft := func(script string) (string, error) {
			out, err := exec.Command("ip", "netns", "exec", cr.net.namespace(cr.env.nodeIndex(cr.victim)),
				"nft", script).CombinedOutput()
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
			return proofIfNonzero(packets, "packets were stopped"), err
		}, err
	}
}

func limitVictimDescriptors(_ context.Context, cr *cellRun) (healFunc, error) {
	pid := strconv.Itoa(cr.victim.process().Pid())
	before, err := openFileLimit(pid)
	if err != nil {
		return nil, err
	}
	return func() (proof string, err error) {
		if cr.env.unreachable(cr.victim) {
			proof = "a new connection was not answered"
		}
		if cr.victim.running() {
			err = runProgram("prlimit", "--pid", pid, "--nofile="+before+":")
		}
		return proof, err
	}, runProgram("prlimit", "--pid", pid, "--nofile=3:")
}

func throttleVictimCPU(_ context.Context, cr *cellRun) (healFunc, error) {
	g, err := moveToNewCgroup("cpu", cr.victim.process().Pid(),
		map[string]string{"cpu.cfs_period_us": "100000", "cpu.cfs_quota_us": "1000"})
	return func() (string, error) {
		proof := proofIfNonzero(int(g.readCounter("cpu.stat", "nr_throttled")), "times throttled")
		return proof, g.moveBackAndRemove(cr.victim)
	}, err
}

func signalFault(s syscall.Signal) matrixInjector {
	return func(_ context.Context, cr *cellRun) (healFunc, error) {
		p := cr.victim.process()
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
