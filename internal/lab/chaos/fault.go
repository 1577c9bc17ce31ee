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
	About string           // one line, for people
	Root  bool             // needs root and the tools that it uses
	Needs faultRequirement // what the run must provide
	// StopsWrites means that no writes are possible until the fault ends, so that it says
	// nothing about fail-over.
	StopsWrites bool
	Inject      func(ctx context.Context, r *faultEnv, rng *rand.Rand) (*activeFault, error)
}

// faultRequirement is what a fault requires of a run.
type faultRequirement int

const (
	needsNothing      faultRequirement = iota
	needsProxies                       // nodes on loopback behind proxies
	needsNetns                         // each node in a network namespace
	needsDisks                         // each node on a file system of its own
	needsMovableClock                  // a binary built with the tag chaos
	needsCgroups                       // writable control groups
	needsTLS                           // nodes that speak TLS
	needsKeyFiles                      // nodes that have a file for encryption keys
	needsArchive                       // nodes that archive to an S3 server behind a proxy
	needsFarNode                       // one of three nodes far from the others, by the proxies
)

// activeFault is an active fault.
type activeFault struct {
	target    string // the affected nodes
	hitLeader bool   // one of them led
	duration  time.Duration
	// keepsMajority means that writes are possible this time, although the Fault has StopsWrites.
	keepsMajority bool
	// effectiveAt is when the fault took effect, on the history's clock; 0: when Inject
	// returned.
	effectiveAt int64
	// heal ends the fault and returns the proof that it had an effect, or "". It
	// must leave the nodes running, but they need not be ready.
	heal func(ctx context.Context) (proof string, err error)
	// cleanUp, unless nil, completes the verdict on the fault. It is called when all
	// nodes are ready, or have failed to become ready.
	cleanUp func() error
	// violation says which promise the cluster has broken under the fault, once heal has returned.
	violation string
}

// faultEnv has everything that faults use.
type faultEnv struct {
	nodes   *Nodes
	network Network
	history *History
	dir     string // of the run

	memberChanges  [][2]int64 // when members joined and left, on the history's clock
	keylessPeriods [][2]int64 // when a node lacked its encryption keys
	keys           []byte     // the text of the key files
}

// pickVictim picks the node for a fault: in three of five cases the leader.
func (env *faultEnv) pickVictim(ctx context.Context, rng *rand.Rand) (n *Node, leads bool) {
	leader := env.nodes.leader(ctx)
	all := env.nodes.All
	wantLeader, pick := rng.IntN(5) < 3, rng.IntN(len(all))
	if wantLeader && leader != nil {
		return leader, true
	}
	if all[pick] == leader && !wantLeader {
		pick = (pick + 1) % len(all)
	}
	return all[pick], all[pick] == leader
}

func (env *faultEnv) nodeIndex(n *Node) int { return slices.Index(env.nodes.All, n) }

// randomDuration returns a random time from lo to hi.
func randomDuration(rng *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(rng.Int64N(int64(hi-lo)+1))
}

// Faults returns all faults, in the order of the documents.
func Faults() []*Fault {
	return slices.Concat(processFaults, linkFaults, networkFaults, diskFaults, damageFaults, limitFaults,
		clockFaults, operatorFaults, encryptionFaults, commandFaults, archiveFaults, farNodeFaults)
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
		return !f.Root && f.Needs <= needsProxies &&
			!slices.Contains(slices.Concat(damageFaults, operatorFaults, commandFaults), f)
	},
	"links": func(f *Fault) bool { return f.Needs == needsProxies },
	"net": func(f *Fault) bool {
		return f.Needs == needsNetns || slices.Contains(linkFaults, f) && f.Needs == needsNothing
	},
	"disk":     func(f *Fault) bool { return slices.Contains(diskFaults, f) || f.Name == "commands-full" },
	"commands": func(f *Fault) bool { return slices.Contains(commandFaults, f) && !f.Root },
	"power":    func(f *Fault) bool { return strings.HasPrefix(f.Name, "powercut") },
	"damage":   func(f *Fault) bool { return slices.Contains(damageFaults, f) },
	"limit":    func(f *Fault) bool { return slices.Contains(limitFaults, f) },
	"clock":    func(f *Fault) bool { return f.Needs == needsMovableClock },
	"archive":  func(f *Fault) bool { return f.Needs == needsArchive },
	"operate": func(f *Fault) bool {
		return slices.Contains(operatorFaults, f) || f.Needs == needsKeyFiles ||
			slices.Contains([]string{"rolling", "wipe"}, f.Name)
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
	for _, onLoopback := range []faultRequirement{needsProxies, needsArchive, needsFarNode} {
		if anyFaultNeeds(out, onLoopback) && anyFaultNeeds(out, needsNetns) {
			return nil, fmt.Errorf("faults %s need proxies on loopback and %s network namespaces: make two runs",
				namesOfFaultsNeeding(out, onLoopback), namesOfFaultsNeeding(out, needsNetns))
		}
	}
	return out, nil
}

// NeedArchive reports whether a run with these faults has an archive.
func NeedArchive(faults []*Fault) bool { return anyFaultNeeds(faults, needsArchive) }

func anyFaultNeeds(faults []*Fault, n faultRequirement) bool {
	return slices.ContainsFunc(faults, func(f *Fault) bool { return f.Needs == n })
}

func namesOfFaultsNeeding(faults []*Fault, n faultRequirement) string {
	var names []string
	for _, f := range faults {
		if f.Needs == n {
			names = append(names, f.Name)
		}
	}
	return strings.Join(names, ", ")
}

// InjectedFault is one fault of a run.
type InjectedFault struct {
	Name        string  `json:"name"`
	Target      string  `json:"target"`
	Leader      bool    `json:"leader"` // it hit the leader
	At          float64 `json:"atSeconds"`
	Held        float64 `json:"heldSeconds"`
	Proof       string  `json:"proof"`             // what shows that it had an effect
	WriteMs     int64   `json:"nextWriteMs"`       // from the fault to the next acknowledged write; -1: there was none
	ReadyMs     int64   `json:"readyMs"`           // from the end of the fault until every node was ready
	Trouble     string  `json:"trouble,omitempty"` // why the run fails because of it
	began       int64   // on the history's clock, in nanoseconds
	effectiveAt int64   // when it took effect
	stopsWrites bool    // no writes are possible until it ends
	active      period  // from its start until it was ended
}

// wasInjected is false if the attempt to inject the fault has failed.
func (i *InjectedFault) wasInjected() bool { return i.Target != "" }

// faultScheduler injects one fault after the other, until the time of the run is over.
type faultScheduler struct {
	*faultEnv
	faults     []*Fault
	fixedSteps []*Fault // come first and in their order, with one of the faults between each two
	rng        *rand.Rand
	pacer      *pacer
	progress   func(format string, args ...any)
	// afterFault is called after each fault, when all nodes are ready.
	afterFault func(ctx context.Context) error
}

// run injects faults until the time is over and there were at least atLeast. It
// returns the faults in order. Each kind comes once before any is repeated.
func (s *faultScheduler) run(ctx context.Context, length time.Duration, atLeast int) (done []*InjectedFault) {
	until := time.Now().Add(length)
	if len(s.faults) == 0 {
		_ = sleepCtx(ctx, time.Until(until))
		return nil
	}

	var deck []*Fault
	for ctx.Err() == nil && (time.Now().Before(until) || len(done) < atLeast || len(s.fixedSteps) > 0) {
		if len(deck) == 0 {
			deck = append(deck, s.faults...)
			s.rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}

		// Let the cluster work for a while, so that every fault meets load.
		if sleepCtx(ctx, randomDuration(s.rng, 300*time.Millisecond, 900*time.Millisecond)) != nil {
			break
		}
		var f *Fault
		if len(s.fixedSteps) > 0 && len(done)%2 == 0 {
			f, s.fixedSteps = s.fixedSteps[0], s.fixedSteps[1:]
		} else {
			f, deck = deck[0], deck[1:]
		}

		s.pacer.startBurst(ctx)
		i := s.injectAndHeal(ctx, f)
		done = append(done, i)
		s.progress("%s", i)
		if i.Trouble != "" {
			break // the run has failed, and more faults would only bury the cause
		}
	}
	return done
}

// injectAndHeal injects f, waits, ends it, and waits until all nodes serve.
func (s *faultScheduler) injectAndHeal(ctx context.Context, f *Fault) *InjectedFault {
	i := &InjectedFault{Name: f.Name, began: s.history.now(), WriteMs: -1}
	i.At = time.Duration(i.began).Seconds()
	fault, err := f.Inject(ctx, s.faultEnv, s.rng)
	if err != nil {
		i.Trouble = "could not be injected: " + err.Error()
		s.healNetworkAndStartNodes(ctx)
		return i
	}

	i.Target, i.Leader, i.effectiveAt = fault.target, fault.hitLeader, fault.effectiveAt
	i.stopsWrites = f.StopsWrites && !fault.keepsMajority
	if i.effectiveAt == 0 {
		i.effectiveAt = s.history.now()
	}
	_ = sleepCtx(ctx, fault.duration)
	i.Held = time.Duration(s.history.now() - i.began).Seconds()

	// A fault must always be ended, even if the run is cancelled.
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), recoveryTimeout+memberChangeTimeout)
	defer cancel()
	if fault.cleanUp != nil {
		defer func() {
			if err := fault.cleanUp(); err != nil {
				i.Trouble = joinTwoMessages(i.Trouble, "left something behind: "+err.Error())
			}
		}()
	}

	i.Proof, err = fault.heal(end)
	i.active = period{cmp.Or(fault.effectiveAt, i.began), s.history.now()}
	switch {
	case err != nil:
		i.Trouble = "could not be ended: " + err.Error()
	case i.Proof == "":
		i.Trouble = "had no effect"
	default:
		i.Trouble = fault.violation
	}
	if ctx.Err() != nil {
		return i // the run was cancelled
	}

	healed := time.Now()
	if err := s.nodes.awaitReady(ctx, recoveryTimeout, s.nodes.All...); err != nil {
		i.Trouble = joinTwoMessages(i.Trouble, err.Error())
		s.healNetworkAndStartNodes(ctx)
	}
	i.ReadyMs = time.Since(healed).Milliseconds()
	if s.afterFault != nil && ctx.Err() == nil {
		if err := s.afterFault(ctx); err != nil {
			i.Trouble = joinTwoMessages(i.Trouble, err.Error())
		}
	}
	return i
}

// healNetworkAndStartNodes gets the cluster working again after a failure, so that the run can be
// completed and judged.
func (s *faultScheduler) healNetworkAndStartNodes(ctx context.Context) {
	ctx = context.WithoutCancel(ctx)
	_ = s.network.Heal()
	for _, n := range s.nodes.All {
		if !n.running() {
			_ = s.nodes.start(n)
		}
	}
	_ = s.nodes.awaitReady(ctx, recoveryTimeout, s.nodes.All...)
}

func joinTwoMessages(a, b string) string {
	if a == "" {
		return b
	}
	return a + "; " + b
}

// String returns a line for the progress output.
func (i *InjectedFault) String() string {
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
