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
	{Name: "powercut", About: "power lost under one node: what it did not sync is gone", Root: true, Needs: disks, Inject: powerCut},
	{Name: "powercut-two", About: "power lost under two nodes at once", Root: true, Needs: disks, Fails: true, Inject: powerCutTwo},
	{Name: "powercut-all", About: "power lost under all nodes at once", Root: true, Needs: disks, Fails: true, Inject: powerCutAll},
	{Name: "diskfull", About: "no space left for one node", Root: true, Needs: disks, Inject: diskFull},
	{Name: "diskhang", About: "one node's disk does not answer (fsfreeze)", Root: true, Needs: disks, Inject: diskHang},
	{Name: "diskreadonly", About: "one node's disk turns read-only after an error", Root: true, Needs: disks, Inject: diskReadOnly},
	{Name: "syncfails", About: "fdatasync of one node fails with EIO (strace)", Root: true, Inject: syncFails},
	{Name: "syncslow", About: "fdatasync of one node takes 200 ms more (strace)", Root: true, Inject: syncSlow},
	{Name: "synclies", About: "fdatasync of one node does nothing and says yes, then its power is lost", Root: true, Needs: disks, Inject: syncLies},
}

// revive starts n again if its fault has ended it, and returns the exit code as
// text.
func (r *rig) revive(n *Node) (string, error) {
	if n.running() {
		return "it went on", nil
	}
	code := n.process().Cmd.ProcessState.ExitCode()
	return fmt.Sprintf("it ended with %d", code), r.nodes.start(n)
}

// cutPower cuts the power of victims, and restores it while the nodes are down. It
// returns when the power was cut.
func (r *rig) cutPower(victims []*Node) (struck int64, err error) {
	name := fmt.Sprintf("canary%d", time.Now().UnixNano()%1e9)
	for _, n := range victims {
		if err := n.disk.canary(name); err != nil {
			return 0, err
		}
	}

	struck = r.history.now()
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
		if err := n.disk.powerOn(); err != nil {
			return 0, err
		}
		bytes, err := n.disk.lost(name)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", n.ID, err)
		}
		lost += bytes
		n.lostBytes = bytes
	}
	if lost == 0 {
		return 0, errors.New("no byte was lost")
	}
	return struck, nil
}

func (r *rig) powerFault(victims []*Node, leads bool, target string, rng *rand.Rand) (*injured, error) {
	struck, err := r.cutPower(victims)
	if err != nil {
		return nil, err
	}
	return &injured{
		struck: struck, keepsMajority: 2*len(victims) < len(r.nodes.All),
		target: target, leader: leads, hold: between(rng, 50*time.Millisecond, time.Second),
		heal: func(context.Context) (string, error) {
			lost := 0
			for _, n := range victims {
				lost += n.lostBytes
				if err := r.nodes.start(n); err != nil {
					return "", err
				}
			}
			return fmt.Sprintf("%d unsynced bytes lost, synced ones kept", lost), nil
		},
	}, nil
}

func powerCut(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	return r.powerFault([]*Node{n}, leads, n.ID, rng)
}

func powerCutTwo(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	victims := []*Node{n}
	if len(r.nodes.All) > 1 {
		m := r.nodes.All[(r.place(n)+1+rng.IntN(len(r.nodes.All)-1))%len(r.nodes.All)]
		victims = append(victims, m)
		leads = leads || m == r.nodes.leader(ctx)
	}
	var names []string
	for _, n := range victims {
		names = append(names, n.ID)
	}
	return r.powerFault(victims, leads, strings.Join(names, "+"), rng)
}

func powerCutAll(_ context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	return r.powerFault(r.nodes.All, true, "all", rng)
}

func diskFull(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	complaints := func() int {
		log, _ := os.ReadFile(n.Log)
		return strings.Count(string(log), "no space left on device")
	}

	before := complaints()
	bytes, err := n.disk.fill()
	if err != nil {
		return nil, err
	}
	wasFull := !n.disk.writable()

	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 4*time.Second, 8*time.Second),
		heal: func(context.Context) (string, error) {
			// The node may have freed space meanwhile, by deleting files that it no longer needs.
			full := wasFull || complaints() > before || !n.disk.writable()
			if err := n.disk.empty(); err != nil {
				return "", err
			}
			fate, err := r.revive(n)
			if !full {
				return "", err
			}
			return fmt.Sprintf("%d MiB filled, it complained %d times; %s", bytes>>20, complaints()-before, fate), err
		},
	}, nil
}

func diskHang(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	if err := n.disk.freeze(); err != nil {
		return nil, err
	}

	stuck := make(chan time.Duration, 1)
	began := time.Now()
	go func() { // our own write, which must wait like those of the node
		n.disk.writable()
		stuck <- time.Since(began)
	}()

	hold := between(rng, 2*time.Second, 6*time.Second)
	return &injured{
		target: n.ID, leader: leads, hold: hold,
		heal: func(context.Context) (string, error) {
			if err := n.disk.thaw(); err != nil {
				return "", err
			}
			waited := <-stuck
			// A node that ends because its disk hangs can only end now.
			p := n.process()
			p.Wait(500 * time.Millisecond)
			fate, err := r.revive(n)
			if waited < hold/2 {
				return "", err
			}
			return fmt.Sprintf("a write waited %.1f s; %s", waited.Seconds(), fate), err
		},
	}, nil
}

func diskReadOnly(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	if err := n.disk.readOnly(); err != nil {
		return nil, err
	}
	return &injured{
		target: n.ID, leader: leads, hold: between(rng, time.Second, 4*time.Second),
		heal: func(context.Context) (string, error) {
			refused := !n.disk.writable()
			fate := "it went on"
			if !n.running() {
				fate = fmt.Sprintf("it ended with %d", n.process().Cmd.ProcessState.ExitCode())
			}
			n.kill()
			if err := n.disk.repair(); err != nil {
				return "", err
			}
			if !refused {
				return "", r.nodes.start(n)
			}
			return "no write went through; " + fate, r.nodes.start(n)
		},
	}, nil
}

// tamper makes strace change what syncs of n do, until it is stopped.
func (r *rig) tamper(n *Node, inject string) (t *tampering, err error) {
	return r.tamperWith(n, syncCalls, inject)
}

// tamperWith is straceSyncs for other system calls.
func (r *rig) tamperWith(n *Node, calls, inject string) (t *tampering, err error) {
	log := filepath.Join(r.dir, n.ID+".strace")
	_ = os.Remove(log)
	p, err := startProcess(filepath.Join(r.dir, "strace.log"), nil,
		"strace", "-f", "-q", "-o", log, "-e", "trace="+calls, "-e", "inject="+calls+":"+inject,
		"-p", fmt.Sprint(n.process().Pid()))
	if err != nil {
		return nil, err
	}
	return &tampering{p, log}, nil
}

// tampering is an strace that changes what syncs of a node do.
type tampering struct {
	p   *localcluster.Process
	log string
}

// times returns how many syncs it has changed so far.
func (t *tampering) times() (int, error) {
	b, err := os.ReadFile(t.log)
	return bytes.Count(b, []byte("INJECTED")) + bytes.Count(b, []byte("DELAYED")), err
}

// bite waits until it has changed a sync. A node that has just returned, or that
// the leader retries only now and then, may not sync for seconds.
func (t *tampering) bite(ctx context.Context) {
	for end := time.Now().Add(biteTime); time.Now().Before(end) && ctx.Err() == nil; {
		if n, err := t.times(); n > 0 || err != nil {
			return
		}
		time.Sleep(50 * time.Millisecond) // before it polls again
	}
}

const biteTime = 12 * time.Second

// stop ends the strace, and returns how many syncs it has changed.
func (t *tampering) stop() (int, error) {
	_ = t.p.Signal(syscall.SIGINT)
	if _, ended := t.p.Wait(5 * time.Second); !ended {
		t.p.Kill()
	}
	return t.times()
}

func (r *rig) syncFault(ctx context.Context, rng *rand.Rand, inject, what string) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	t, err := r.tamper(n, inject)
	if err != nil {
		return nil, err
	}
	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 2*time.Second, 4*time.Second),
		heal: func(ctx context.Context) (string, error) {
			t.bite(ctx)
			times, err := t.stop()
			if err != nil {
				return "", err
			}
			fate, err := r.revive(n)
			if times == 0 {
				return "", err
			}
			return fmt.Sprintf("%d syncs %s; %s", times, what, fate), err
		},
	}, nil
}

func syncFails(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	return r.syncFault(ctx, rng, "error=EIO", "failed with EIO")
}

func syncSlow(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	return r.syncFault(ctx, rng, "delay_enter=200000", "took 200 ms more")
}

// syncLies simulates a disk that confirms syncs, but keeps the data in a cache that
// is lost with the power. The other nodes have the lost data, and know that this
// node had it, so it must be replaced.
func syncLies(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
	n, leads := r.victim(ctx, rng)
	t, err := r.tamper(n, "retval=0")
	if err != nil {
		return nil, err
	}
	return &injured{
		target: n.ID, leader: leads, hold: between(rng, 2*time.Second, 4*time.Second),
		heal: func(ctx context.Context) (string, error) {
			t.bite(ctx)
			// Cut the power first: strace lets the node sync again when it ends.
			_, err := r.cutPower([]*Node{n})
			times, stopped := t.stop()
			if err := errors.Join(err, stopped); err != nil {
				return "", err
			}
			proof, err := r.afterDamage(ctx, n,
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
	{Name: "bitflip", About: "bits of a stopped node's log, vote, snapshot or identity flipped", Inject: damageWith(flipBits)},
	{Name: "truncate", About: "a stopped node's log, vote, snapshot or identity cut short", Inject: damageWith(truncateFile)},
	{Name: "wipe", About: "a stopped node's data removed: it must not come back as if it were new, and is replaced", Inject: damageWith(nil)},
}

// refuseTime is how long a damaged node may take until it refuses or serves.
const refuseTime = 20 * time.Second

func damageWith(
	damage func(path string, rng *rand.Rand) (string, error),
) func(context.Context, *rig, *rand.Rand) (*injured, error) {
	return func(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error) {
		n, leads := r.victim(ctx, rng)
		struck := r.history.now()
		n.kill()
		what := "all data removed"
		var err error
		if damage == nil {
			err = os.RemoveAll(n.data())
		} else {
			what, err = damageOne(n.data(), damage, rng)
		}
		if err != nil {
			return nil, err
		}
		return &injured{
			struck: struck,
			target: n.ID, leader: leads,
			heal: func(ctx context.Context) (string, error) { return r.afterDamage(ctx, n, what) },
		}, nil
	}
}

// finishedSnapshots returns the state file of each snapshot in dir. It leaves out those
// that end in .tmp: they lack files, and a node removes them when it starts.
func finishedSnapshots(dir string) []string {
	found, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*[0-9]", "state.bin"))
	return found
}

// damageOne damages a random file in dir.
func damageOne(dir string, damage func(string, *rand.Rand) (string, error), rng *rand.Rand) (string, error) {
	snapshots := finishedSnapshots(dir)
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

// afterDamage starts the damaged node and watches what it does. Unless it serves,
// it is replaced.
func (r *rig) afterDamage(ctx context.Context, n *Node, what string) (string, error) {
	if err := r.nodes.start(n); err != nil {
		return "", err
	}

	call, cancel := context.WithTimeout(ctx, refuseTime)
	defer cancel()
	ready := false
	err := poll(call, func() (bool, error) {
		if !n.running() {
			return true, nil
		}
		_, err := r.nodes.get(call, n, "/readyz")
		ready = err == nil
		return ready, nil
	})

	switch {
	case ready:
		return what + "; harmless", nil
	case err != nil:
		// A wiped node only waits until another node refuses its new instance.
		n.kill()
		return what + "; it did not serve, and was replaced", r.anew(ctx, n)
	}

	code := n.process().Cmd.ProcessState.ExitCode()
	if code != 70 && code != 71 && code != 78 {
		return what, fmt.Errorf("the damaged node ended with %d: %s", code, n.lastWords())
	}
	return fmt.Sprintf("%s; refused with %d, and replaced", what, code), r.anew(ctx, n)
}
