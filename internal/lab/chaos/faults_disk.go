package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/localcluster"
)

var diskFaults = []*Fault{
	{
		Name: "powercut", About: "power lost under one node: what it did not sync is gone",
		Root: true, Needs: needsDisks, Inject: injectPowerCutOnOne,
	},
	{
		Name: "powercut-two", About: "power lost under two nodes at once",
		Root: true, Needs: needsDisks, StopsWrites: true, Inject: injectPowerCutOnTwo,
	},
	{
		Name: "powercut-all", About: "power lost under all nodes at once",
		Root: true, Needs: needsDisks, StopsWrites: true, Inject: injectPowerCutOnAll,
	},
	{
		Name: "diskfull", About: "no space left for one node",
		Root: true, Needs: needsDisks, Inject: injectFullDisk,
	},
	{
		Name: "diskhang", About: "one node's disk does not answer (fsfreeze)",
		Root: true, Needs: needsDisks, Inject: injectHangingDisk,
	},
	{
		Name: "diskreadonly", About: "one node's disk turns read-only after an error",
		Root: true, Needs: needsDisks, Inject: injectReadOnlyDisk,
	},
	{
		Name: "syncfails", About: "fdatasync of one node fails with EIO (strace)",
		Root: true, Inject: injectFailingSyncs,
	},
	{
		Name: "syncslow", About: "fdatasync of one node takes 200 ms more (strace)",
		Root: true, Inject: injectSlowSyncs,
	},
	{
		Name: "synclies", About: "fdatasync of one node does nothing and says yes, then its power is lost",
		Root: true, Needs: needsDisks, Inject: injectSkippedSyncsAndPowerCut,
	},
}

// restartIfEnded starts n again if its fault has ended it, and returns the exit code as
// text.
func (env *faultEnv) restartIfEnded(n *Node) (string, error) {
	if n.running() {
		return "it went on", nil
	}
	code := n.process().Cmd.ProcessState.ExitCode()
	return fmt.Sprintf("it ended with %d", code), env.nodes.start(n)
}

// cutPowerAndRemount cuts the power of victims, and restores it while the nodes are down. It
// returns when the power was cut.
func (env *faultEnv) cutPowerAndRemount(victims []*Node) (effectiveAt int64, err error) {
	name := fmt.Sprintf("canary%d", time.Now().UnixNano()%1e9)
	for _, n := range victims {
		if err := n.disk.writeSyncedAndUnsyncedCanary(name); err != nil {
			return 0, err
		}
	}

	effectiveAt = env.history.now()
	for _, n := range victims {
		if err := n.disk.powerCut(); err != nil {
			return 0, err
		}
	}

	// A host stops when it loses power: no process may continue without its disk.
	for _, n := range victims {
		_ = n.process().Signal(syscall.SIGKILL)
	}

	lost := 0
	for _, n := range victims {
		n.kill()
		if err := n.disk.remountAfterPowerCut(); err != nil {
			return 0, err
		}
		bytes, err := n.disk.lostCanaryBytes(name)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", n.ID, err)
		}
		lost += bytes
		n.lostBytes = bytes
	}
	if lost == 0 {
		return 0, errors.New("no byte was lost")
	}
	return effectiveAt, nil
}

func (env *faultEnv) startPowerCutFault(victims []*Node, leads bool, target string, rng *rand.Rand) (*activeFault, error) {
	effectiveAt, err := env.cutPowerAndRemount(victims)
	if err != nil {
		return nil, err
	}
	return &activeFault{
		effectiveAt: effectiveAt, keepsMajority: 2*len(victims) < len(env.nodes.All),
		target: target, hitLeader: leads, duration: randomDuration(rng, 50*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			lost := 0
			for _, n := range victims {
				lost += n.lostBytes
				if err := env.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d unsynced bytes lost, synced ones kept", lost), nil
		},
	}, nil
}

func injectPowerCutOnOne(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	return env.startPowerCutFault([]*Node{n}, leads, n.ID, rng)
}

func injectPowerCutOnTwo(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	victims := []*Node{n}
	if len(env.nodes.All) > 1 {
		m := env.nodes.All[(env.nodeIndex(n)+1+rng.IntN(len(env.nodes.All)-1))%len(env.nodes.All)]
		victims = append(victims, m)
		leads = leads || m == env.nodes.leader(ctx)
	}
	var names []string
	for _, n := range victims {
		names = append(names, n.ID)
	}
	return env.startPowerCutFault(victims, leads, strings.Join(names, "+"), rng)
}

func injectPowerCutOnAll(_ context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	return env.startPowerCutFault(env.nodes.All, true, "all", rng)
}

func injectFullDisk(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	complaints := func() int {
		log, _ := os.ReadFile(n.Log)
		return strings.Count(string(log), "no space left on device")
	}

	before := complaints()
	bytes, err := n.disk.fillFreeSpace()
	if err != nil {
		return nil, err
	}
	wasFull := !n.disk.writable()

	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 4*time.Second, 8*time.Second),
		heal: func(context.Context) (string, error) {
			// The node may have freed space meanwhile, by deleting files that it no longer needs.
			full := wasFull || complaints() > before || !n.disk.writable()
			if err := n.disk.removeFiller(); err != nil {
				return "", err
			}
			fate, err := env.restartIfEnded(n)
			if !full {
				return "", err
			}
			return fmt.Sprintf("%d MiB filled, it complained %d times; %s", bytes>>20, complaints()-before, fate), err
		},
	}, nil
}

func injectHangingDisk(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	if err := n.disk.freeze(); err != nil {
		return nil, err
	}

	stuck := make(chan time.Duration, 1)
	began := time.Now()
	go func() { // our own write, which must wait like those of the node
		n.disk.writable()
		stuck <- time.Since(began)
	}()

	hold := randomDuration(rng, 2*time.Second, 6*time.Second)
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: hold,
		heal: func(context.Context) (string, error) {
			if err := n.disk.thaw(); err != nil {
				return "", err
			}
			waited := <-stuck
			// A node that ends because its disk hangs can only end now.
			p := n.process()
			p.Wait(500 * time.Millisecond)
			fate, err := env.restartIfEnded(n)
			if waited < hold/2 {
				return "", err
			}
			return fmt.Sprintf("a write waited %.1f s; %s", waited.Seconds(), fate), err
		},
	}, nil
}

func injectReadOnlyDisk(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	if err := n.disk.makeReadOnly(); err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			refused := !n.disk.writable()
			fate := "it went on"
			if !n.running() {
				fate = fmt.Sprintf("it ended with %d", n.process().Cmd.ProcessState.ExitCode())
			}
			n.kill()
			if err := n.disk.fsckAndRemount(); err != nil {
				return "", err
			}
			if !refused {
				return "", env.nodes.start(n)
			}
			return "no write went through; " + fate, env.nodes.start(n)
		},
	}, nil
}

// straceSyncs makes strace change what syncs of n do, until it is stopped.
func (env *faultEnv) straceSyncs(n *Node, inject string) (s *straceInjector, err error) {
	return env.straceSyscalls(n, syncSyscalls, inject)
}

// straceSyscalls is straceSyncs for other system calls.
func (env *faultEnv) straceSyscalls(n *Node, calls, inject string) (s *straceInjector, err error) {
	log := filepath.Join(env.dir, n.ID+".strace")
	_ = os.Remove(log)
	p, err := startProcess(filepath.Join(env.dir, "strace.log"), nil,
		"strace", "-f", "-q", "-o", log, "-e", "trace="+calls, "-e", "inject="+calls+":"+inject,
		"-p", fmt.Sprint(n.process().Pid()))
	if err != nil {
		return nil, err
	}
	return &straceInjector{p, log}, nil
}

// straceInjector is an strace that changes what syncs of a node do.
type straceInjector struct {
	process *localcluster.Process
	log     string
}

// injectedCount returns how many syncs it has changed so far.
func (s *straceInjector) injectedCount() (int, error) {
	b, err := os.ReadFile(s.log)
	return bytes.Count(b, []byte("INJECTED")) + bytes.Count(b, []byte("DELAYED")), err
}

// awaitFirstInjection waits until it has changed a sync. A node that has just returned, or that
// the leader retries only now and then, may not sync for seconds.
func (s *straceInjector) awaitFirstInjection(ctx context.Context) {
	for end := time.Now().Add(faultEffectTimeout); time.Now().Before(end) && ctx.Err() == nil; {
		if n, err := s.injectedCount(); n > 0 || err != nil {
			return
		}
		time.Sleep(50 * time.Millisecond) // before it polls again
	}
}

const faultEffectTimeout = 12 * time.Second

// stop ends the strace, and returns how many syncs it has changed.
func (s *straceInjector) stop() (int, error) {
	_ = s.process.Signal(syscall.SIGINT)
	if _, ended := s.process.Wait(5 * time.Second); !ended {
		s.process.Kill()
	}
	return s.injectedCount()
}

func (env *faultEnv) startSyncFault(ctx context.Context, rng *rand.Rand, inject, what string) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	s, err := env.straceSyncs(n, inject)
	if err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 4*time.Second),
		heal: func(ctx context.Context) (string, error) {
			s.awaitFirstInjection(ctx)
			times, err := s.stop()
			if err != nil {
				return "", err
			}
			fate, err := env.restartIfEnded(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("%d syncs %s; %s", times, what, fate), err
		},
	}, nil
}

func injectFailingSyncs(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	return env.startSyncFault(ctx, rng, "error=EIO", "failed with EIO")
}

func injectSlowSyncs(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	return env.startSyncFault(ctx, rng, "delay_enter=200000", "took 200 ms more")
}

// injectSkippedSyncsAndPowerCut simulates a disk that confirms syncs, but keeps the data in a cache that
// is lost with the power. The other nodes have the lost data, and know that this
// node had it, so it must be replaced.
func injectSkippedSyncsAndPowerCut(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
	n, leads := env.pickVictim(ctx, rng)
	s, err := env.straceSyncs(n, "retval=0")
	if err != nil {
		return nil, err
	}
	return &activeFault{
		target: n.ID, hitLeader: leads, duration: randomDuration(rng, 2*time.Second, 4*time.Second),
		heal: func(ctx context.Context) (string, error) {
			s.awaitFirstInjection(ctx)
			// Cut the power first: strace lets the node sync again when it ends.
			_, err := env.cutPowerAndRemount([]*Node{n})
			times, stopped := s.stop()
			if err := errors.Join(err, stopped); err != nil {
				return "", err
			}
			proof, err := env.startOrReplaceDamaged(ctx, n,
				fmt.Sprintf("%d syncs did nothing, %d bytes of a canary lost", times, n.lostBytes))
			if times == 0 {
				proof = ""
			}
			return proof, err
		},
	}, nil
}

// Faults that change files of a stopped node. The node must refuse to start, or
// start and give the same answers as the others. A node that refuses is removed,
// and added again with an empty disk.
var damageFaults = []*Fault{
	{
		Name: "bitflip", About: "bits of a stopped node's log, vote, snapshot or identity flipped",
		Inject: fileDamageFault(flipBits),
	},
	{
		Name: "truncate", About: "a stopped node's log, vote, snapshot or identity cut short",
		Inject: fileDamageFault(truncateFile),
	},
	{
		Name: "wipe", About: "a stopped node's data removed: it must not come back as if it were new, and is replaced",
		Inject: fileDamageFault(nil),
	},
}

// refusalTimeout is how long a damaged node may take until it refuses or serves.
const refusalTimeout = 20 * time.Second

func fileDamageFault(
	damage func(path string, rng *rand.Rand) (string, error),
) func(context.Context, *faultEnv, *rand.Rand) (*activeFault, error) {
	return func(ctx context.Context, env *faultEnv, rng *rand.Rand) (*activeFault, error) {
		n, leads := env.pickVictim(ctx, rng)
		effectiveAt := env.history.now()
		n.kill()
		what := "all data removed"
		var err error
		if damage == nil {
			err = os.RemoveAll(n.dataDir())
		} else {
			what, err = damageRandomFile(n.dataDir(), damage, rng)
		}
		if err != nil {
			return nil, err
		}
		return &activeFault{
			effectiveAt: effectiveAt,
			target:      n.ID, hitLeader: leads,
			heal: func(ctx context.Context) (string, error) { return env.startOrReplaceDamaged(ctx, n, what) },
		}, nil
	}
}

// finishedSnapshotStateFiles returns the state file of each snapshot in dir. It leaves out those
// that end in .tmp: they lack files, and a node removes them when it starts.
func finishedSnapshotStateFiles(dir string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*[0-9]", "state.bin"))
	return found
}

// damageRandomFile damages a random file in dir.
func damageRandomFile(dir string, damage func(string, *rand.Rand) (string, error), rng *rand.Rand) (string, error) {
	snapshots := finishedSnapshotStateFiles(dir)
	files := []string{filepath.Join(dir, "identity.json"), filepath.Join(dir, "raft.db")}
	log, _ := filepath.Glob(filepath.Join(dir, "log", "*"))
	for _, path := range log {
		if info, err := os.Stat(path); err == nil && info.Size() > 0 {
			files = append(files, path)
		}
	}
	if len(snapshots) > 0 {
		newest := snapshots[len(snapshots)-1]
		description := filepath.Join(filepath.Dir(newest), "meta.json")
		files = append(files, newest, description, description+".sum")
	}
	path := files[rng.IntN(len(files))]
	done, err := damage(path, rng)
	return filepath.Base(path) + ": " + done, err
}

func flipBits(path string, rng *rand.Rand) (string, error) {
	b, err := os.ReadFile(path)
	if err != nil || len(b) == 0 {
		return "", errors.Join(err, errors.New(path+" is empty"))
	}
	used := len(b)
	if filepath.Base(filepath.Dir(path)) == "log" {
		// The rest is zeros, which are free space for later entries.
		used = max(1, len(bytes.TrimRight(b, "\x00")))
	}
	flips := 1 + rng.IntN(8)
	for range flips {
		b[rng.IntN(used)] ^= 1 << rng.IntN(8)
	}
	return fmt.Sprintf("%d bits flipped", flips), os.WriteFile(path, b, 0o600)
}

func truncateFile(path string, rng *rand.Rand) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	size := []int64{0, 1, 4096, 8192, info.Size() / 2, max(0, info.Size()-1)}[rng.IntN(6)]
	size = min(size, max(0, info.Size()-1))
	return fmt.Sprintf("cut from %d to %d bytes", info.Size(), size), os.Truncate(path, size)
}

// startOrReplaceDamaged starts the damaged node and watches what it does. Unless it serves,
// it is replaced.
func (env *faultEnv) startOrReplaceDamaged(ctx context.Context, n *Node, what string) (string, error) {
	if err := env.nodes.start(n); err != nil {
		return "", err
	}

	call, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	ready := false
	err := poll(call, func() (bool, error) {
		if !n.running() {
			return true, nil
		}
		_, err := env.nodes.httpGet(call, n, "/readyz")
		ready = err == nil
		return ready, nil
	})

	switch {
	case ready:
		return what + "; harmless", nil
	case err != nil:
		// A wiped node only waits until another node refuses its new instance.
		n.kill()
		return what + "; it did not serve, and was replaced", env.replaceNode(ctx, n)
	}

	code := n.process().Cmd.ProcessState.ExitCode()
	if code != 70 && code != 71 && code != 78 {
		return what, fmt.Errorf("the damaged node ended with %d: %s", code, n.lastLogMessage())
	}
	return fmt.Sprintf("%s; refused with %d, and replaced", what, code), env.replaceNode(ctx, n)
}
