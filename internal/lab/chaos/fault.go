package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Fault is one kind of fault. Inject starts it, and returns how to end it.
type Fault struct {
	Name  string
	About string // one line, for people
	Root  bool   // needs root and the tools that it uses
	Needs need   // what the run must provide
	// Fails means that no writes are possible until the fault ends, so that it says
	// nothing about fail-over.
	Fails  bool
	Inject func(ctx context.Context, r *rig, rng *rand.Rand) (*injured, error)
}

// need is what a fault requires of a run.
type need int

const (
	anything     need = iota
	byProxies         // nodes on loopback behind proxies
	namespaces        // each node in a network namespace
	disks             // each node on a file system of its own
	clocks            // a binary built with the tag chaos
	cgroups           // writable control groups
	certificates      // nodes that speak TLS
	keyFiles          // nodes that have a file for encryption keys
	archive           // nodes that archive to an S3 server behind a proxy
)

// injured is an active fault.
type injured struct {
	target string // the affected nodes
	leader bool   // one of them led
	hold   time.Duration
	// keepsMajority means that writes are possible this time, although the Fault has Fails.
	keepsMajority bool
	// struck is when the fault took effect, on the history's clock; 0: when Inject
	// returned.
	struck int64
	// heal ends the fault and returns the proof that it had an effect, or "". It
	// must leave the nodes running, but they need not be ready.
	heal func(ctx context.Context) (proof string, err error)
	// judged, unless nil, completes the verdict on the fault. It is called when all
	// nodes are ready, or have failed to become ready.
	judged func() error
}

// rig has everything that faults use.
type rig struct {
	nodes   *Nodes
	fabric  Fabric
	history *History
	dir     string // of the run

	changes [][2]int64 // when members joined and left, on the history's clock
	keyless [][2]int64 // when a node lacked its encryption keys
	keys    []byte     // the text of the key files
}

// victim picks the node for a fault: in three of five cases the leader.
func (r *rig) victim(ctx context.Context, rng *rand.Rand) (n *Node, leads bool) {
	leader := r.nodes.leader(ctx)
	all := r.nodes.All
	wantLeader, pick := rng.IntN(5) < 3, rng.IntN(len(all))
	if wantLeader && leader != nil {
		return leader, true
	}
	if all[pick] == leader && !wantLeader {
		pick = (pick + 1) % len(all)
	}
	return all[pick], all[pick] == leader
}

func (r *rig) place(n *Node) int { return slices.Index(r.nodes.All, n) }

// between returns a random time from lo to hi.
func between(rng *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(rng.Int64N(int64(hi-lo)+1))
}

// Faults returns all faults, in the order of the documents.
func Faults() []*Fault {
	return slices.Concat(processFaults, linkFaults, networkFaults, diskFaults, damageFaults, limitFaults,
		clockFaults, operateFaults, encryptionFaults, commandFaults, archiveFaults)
}

// FaultNames returns the names of all faults.
func FaultNames() []string {
	var names []string
	for _, f := range Faults() {
		names = append(names, f.Name)
	}
	return names
}

// The names for sets of faults.
var faultSets = map[string]func(*Fault) bool{
	"basic": func(f *Fault) bool {
		return !f.Root && f.Needs <= byProxies && !slices.Contains(slices.Concat(damageFaults, operateFaults, commandFaults), f)
	},
	"links": func(f *Fault) bool { return f.Needs == byProxies },
	"net": func(f *Fault) bool {
		return f.Needs == namespaces || slices.Contains(linkFaults, f) && f.Needs == anything
	},
	"disk":     func(f *Fault) bool { return slices.Contains(diskFaults, f) || f.Name == "commands-full" },
	"commands": func(f *Fault) bool { return slices.Contains(commandFaults, f) && !f.Root },
	"power":    func(f *Fault) bool { return strings.HasPrefix(f.Name, "powercut") },
	"damage":   func(f *Fault) bool { return slices.Contains(damageFaults, f) },
	"limit":    func(f *Fault) bool { return slices.Contains(limitFaults, f) },
	"clock":    func(f *Fault) bool { return f.Needs == clocks },
	"archive":  func(f *Fault) bool { return f.Needs == archive },
	"operate": func(f *Fault) bool {
		return slices.Contains(operateFaults, f) || f.Needs == keyFiles || slices.Contains([]string{"rolling", "wipe"}, f.Name)
	},
}

// ParseFaults parses a list of faults and sets: basic, links, net, disk, power,
// damage, limit, clock, operate, commands, archive.
func ParseFaults(list string) ([]*Fault, error) {
	var out []*Fault
	add := func(f *Fault) {
		if !slices.Contains(out, f) {
			out = append(out, f)
		}
	}

	for _, name := range strings.Split(list, ",") {
		name = strings.TrimSpace(name)
		if name == "" || name == "none" {
			continue
		}

		in, isSet := faultSets[name]
		found := false
		for _, f := range Faults() {
			if f.Name == name || isSet && in(f) {
				add(f)
				found = true
			}
		}
		if !found {
			return nil, fmt.Errorf("no fault is named %q: use %s, or a set: basic, links, net, disk, power, damage, limit, clock, operate, commands, archive",
				name, strings.Join(FaultNames(), ", "))
		}
	}

	if len(out) == 0 {
		return nil, nil
	}
	for _, onLoopback := range []need{byProxies, archive} {
		if has(out, onLoopback) && has(out, namespaces) {
			return nil, fmt.Errorf("faults %s need proxies on loopback and %s network namespaces: make two runs",
				namesWith(out, onLoopback), namesWith(out, namespaces))
		}
	}
	return out, nil
}

// NeedArchive reports whether a run with these faults has an archive.
func NeedArchive(faults []*Fault) bool { return has(faults, archive) }

func has(faults []*Fault, n need) bool {
	return slices.ContainsFunc(faults, func(f *Fault) bool { return f.Needs == n })
}

func namesWith(faults []*Fault, n need) string {
	var names []string
	for _, f := range faults {
		if f.Needs == n {
			names = append(names, f.Name)
		}
	}
	return strings.Join(names, ", ")
}

// Injected is one fault of a run.
type Injected struct {
	Name    string  `json:"name"`
	Target  string  `json:"target"`
	Leader  bool    `json:"leader"` // it hit the leader
	At      float64 `json:"atSeconds"`
	Held    float64 `json:"heldSeconds"`
	Proof   string  `json:"proof"`             // what shows that it had an effect
	WriteMs int64   `json:"nextWriteMs"`       // from the fault to the next acknowledged write; -1: there was none
	ReadyMs int64   `json:"readyMs"`           // from the end of the fault until every node was ready
	Trouble string  `json:"trouble,omitempty"` // why the run fails because of it
	began   int64   // on the history's clock, in nanoseconds
	struck  int64   // when it took effect
	lasts   bool    // no writes are possible until it ends
	active  period  // from its start until it was ended
}

// wasInjected is false if the attempt to inject the fault has failed.
func (i *Injected) wasInjected() bool { return i.Target != "" }

// nemesis injects one fault after the other, until the time of the run is over.
type nemesis struct {
	*rig
	faults   []*Fault
	steps    []*Fault // come first and in their order, with one of the faults between each two
	rng      *rand.Rand
	pace     *pace
	progress func(format string, args ...any)
	// after is called after each fault, when all nodes are ready.
	after func(ctx context.Context) error
}

// run injects faults until the time is over and there were at least atLeast. It
// returns the faults in order. Each kind comes once before any is repeated.
func (m *nemesis) run(ctx context.Context, length time.Duration, atLeast int) (done []*Injected) {
	until := time.Now().Add(length)
	if len(m.faults) == 0 {
		_ = pause(ctx, time.Until(until))
		return nil
	}

	var deck []*Fault
	for ctx.Err() == nil && (time.Now().Before(until) || len(done) < atLeast || len(m.steps) > 0) {
		if len(deck) == 0 {
			deck = append(deck, m.faults...)
			m.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}

		// Let the cluster work for a while, so that every fault meets load.
		if pause(ctx, between(m.rng, 300*time.Millisecond, 900*time.Millisecond)) != nil {
			break
		}
		var f *Fault
		if len(m.steps) > 0 && len(done)%2 == 0 {
			f, m.steps = m.steps[0], m.steps[1:]
		} else {
			f, deck = deck[0], deck[1:]
		}

		m.pace.rush(ctx)
		i := m.one(ctx, f)
		done = append(done, i)
		m.progress("%s", i)
		if i.Trouble != "" {
			break // the run has failed, and more faults would only bury the cause
		}
	}
	return done
}

// one injects f, waits, ends it, and waits until all nodes serve.
func (m *nemesis) one(ctx context.Context, f *Fault) *Injected {
	i := &Injected{Name: f.Name, began: m.history.now(), WriteMs: -1}
	i.At = time.Duration(i.began).Seconds()
	hurt, err := f.Inject(ctx, m.rig, m.rng)
	if err != nil {
		i.Trouble = "could not be injected: " + err.Error()
		m.repair(ctx)
		return i
	}

	i.Target, i.Leader, i.struck = hurt.target, hurt.leader, hurt.struck
	i.lasts = f.Fails && !hurt.keepsMajority
	if i.struck == 0 {
		i.struck = m.history.now()
	}
	_ = pause(ctx, hurt.hold)
	i.Held = time.Duration(m.history.now() - i.began).Seconds()

	// A fault must always be ended, even if the run is cancelled.
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), recoverTime+changeTime)
	defer cancel()
	if hurt.judged != nil {
		defer func() {
			if err := hurt.judged(); err != nil {
				i.Trouble = join(i.Trouble, "left something behind: "+err.Error())
			}
		}()
	}

	i.Proof, err = hurt.heal(end)
	i.active = period{cmp.Or(hurt.struck, i.began), m.history.now()}
	switch {
	case err != nil:
		i.Trouble = "could not be ended: " + err.Error()
	case i.Proof == "":
		i.Trouble = "had no effect"
	}
	if ctx.Err() != nil {
		return i // the run was cancelled
	}

	healed := time.Now()
	if err := m.nodes.awaitReady(ctx, recoverTime, m.nodes.All...); err != nil {
		i.Trouble = join(i.Trouble, err.Error())
		m.repair(ctx)
	}
	i.ReadyMs = time.Since(healed).Milliseconds()
	if m.after != nil && ctx.Err() == nil {
		if err := m.after(ctx); err != nil {
			i.Trouble = join(i.Trouble, err.Error())
		}
	}
	return i
}

// repair gets the cluster working again after a failure, so that the run can be
// completed and judged.
func (m *nemesis) repair(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	_ = m.fabric.Heal()
	for _, n := range m.nodes.All {
		if !n.running() {
			_ = m.nodes.start(n)
		}
	}
	_ = m.nodes.awaitReady(ctx, recoverTime, m.nodes.All...)
}

func join(a, b string) string {
	if a == "" {
		return b
	}
	return a + "; " + b
}

// String returns a line for the progress output.
func (i *Injected) String() string {
	role := ""
	if i.Leader {
		role = " (leader)"
	}
	s := fmt.Sprintf("%6.1fs %-10s %s%s for %.1fs: %s", i.At, i.Name, i.Target, role, i.Held, i.Proof)
	if i.Trouble != "" {
		s += " TROUBLE: " + i.Trouble
	}
	return s
}
