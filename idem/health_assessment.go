package idem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// HealthState is the verdict on a cluster in one word.
type HealthState string

// The states of a cluster, from the best to the worst.
const (
	HealthOK         HealthState = "healthy"
	HealthDegraded   HealthState = "degraded" // it works, but a voter does not count, or a node has a warning
	HealthElecting   HealthState = "electing"
	HealthNoNewKeys  HealthState = "noNewKeys"
	HealthNoWrites   HealthState = "noWrites"
	HealthNoMajority HealthState = "noMajority"
	HealthNotStarted HealthState = "notStarted"
)

// Failing reports whether calls are refused until somebody acts.
func (s HealthState) Failing() bool {
	return s != HealthOK && s != HealthDegraded && s != HealthElecting
}

// Health is the verdict on a cluster, for people. onced status, the console and
// GET /v1/cluster all show this one.
type Health struct {
	State   HealthState `json:"state"`
	Summary string      `json:"summary"`          // one sentence; in a failing state it begins with a label and a colon
	Detail  string      `json:"detail"`           // what that means
	Remedy  string      `json:"remedy,omitempty"` // what to do in a failing state, in words that follow "To do: "
}

// Assess returns the verdict that follows from the other fields. So it also works on the status
// of a node that sends none.
func (s *ClusterStatus) Assess() Health {
	h := s.assessHealthFromVoters()
	for _, n := range s.Nodes {
		if !n.Voter && n.Role == "unreachable" && !h.State.Failing() {
			h.Detail += " " + n.ID + ", which has no vote, does not respond."
		}
	}
	var named []string
	for _, g := range GroupWarnings(s.Warnings, func(w Warning) string { return w.Kind }) {
		named = append(named, g.Summary+" on "+g.Node)
	}
	switch names := strings.Join(named, "; "); {
	case names == "":
	case h.State == HealthOK:
		h.State, h.Summary = HealthDegraded, "Working, with warnings: "+names+"."
	default:
		h.Detail += " Warnings: " + names + "."
	}
	return h
}

// GroupWarnings joins the warnings that have the same key. Node lists the nodes of each.
func GroupWarnings(warnings []Warning, key func(Warning) string) []Warning {
	var groups []Warning
	for _, w := range warnings {
		i := slices.IndexFunc(groups, func(g Warning) bool { return key(g) == key(w) })
		if i < 0 {
			groups = append(groups, w)
		} else if !slices.Contains(strings.Split(groups[i].Node, ", "), w.Node) {
			groups[i].Node += ", " + w.Node
		}
	}
	return groups
}

// unreliableVoters has the voters that do not count towards Quorum.CanLose.
type unreliableVoters struct {
	silent, full []string // their ids
	weak         []string // why each of the others does not
}

func (s *ClusterStatus) findUnreliableVoters() (u unreliableVoters) {
	for _, n := range s.Nodes {
		switch {
		case !n.Voter || n.WhyNotCounted() == "":
		case n.Alive():
			u.weak = append(u.weak, n.WhyNotCounted())
		case n.Role == "diskFull":
			u.full = append(u.full, n.ID)
		default:
			u.silent = append(u.silent, n.ID)
		}
	}
	return u
}

// remedySteps returns what would make the silent and the full voters count again.
func (u unreliableVoters) remedySteps() (steps []string) {
	if len(u.silent) > 0 {
		steps = append(steps, "bring back "+strings.Join(u.silent, " or "))
	}
	if len(u.full) > 0 {
		steps = append(steps, "free space on the full disk of "+strings.Join(u.full, " and "))
	}
	return steps
}

func (s *ClusterStatus) assessHealthFromVoters() Health {
	const replays = "Settled outcomes are still replayed."
	u, q := s.findUnreliableVoters(), s.Quorum
	remedy := strings.Join(u.remedySteps(), ", or ")
	if q.Needed-q.Reachable > 1 {
		remedy = strings.Join(u.remedySteps(), ", and ")
	}
	if missing := q.Needed - q.Reachable; missing > 1 && len(u.silent) >= missing && len(u.full) == 0 {
		remedy = fmt.Sprintf("bring back %d of %s", missing, strings.Join(u.silent, ", "))
	}

	starts := slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Role == "starting" })
	switch {
	case s.Leader == nil && s.ClusterID == "" && starts:
		return Health{
			HealthNotStarted,
			"Not started: this node has no data.",
			"Nothing is granted or replayed.",
			"see what it waits for with: onced check ready",
		}
	case s.Leader == nil && q.Reachable < q.Needed:
		return noMajorityHealth(q, u, remedy)
	case s.Leader == nil && s.WritesStalled != "":
		return Health{
			HealthNoWrites,
			"No writes: no leader is elected, and " + s.WritesStalled + ".",
			replays,
			cmp.Or(remedy, "read the logs of the nodes") + ".",
		}
	case s.Leader == nil:
		return Health{HealthElecting, "Electing a leader.", "Calls wait for it; this takes about a second.", ""}
	case q.Reachable < q.Needed:
		return Health{
			HealthNoWrites,
			fmt.Sprintf("No writes: %d of %d nodes can store a write, %d are needed.", q.Reachable, q.Voters, q.Needed),
			replays,
			remedy + ".",
		}
	case s.ClockWait != "":
		return Health{
			HealthNoWrites,
			"No writes: " + s.ClockWait + ".",
			*s.Leader + " leads.",
			"compare the machines' clocks with a trusted source now. If they are right, wait.",
		}
	case s.WritesStalled != "":
		return Health{
			HealthNoWrites,
			"No writes: " + *s.Leader + " leads, but " + s.WritesStalled + ".",
			replays,
			cmp.Or(remedy, "read the log of "+*s.Leader+", and restart it") + ".",
		}
	case s.NewKeysRefused != "":
		return s.healthWhileRefusingNewKeys(u)
	}
	return workingClusterHealth(*s.Leader, q, u, remedy)
}

func noMajorityHealth(q Quorum, u unreliableVoters, remedy string) Health {
	able := "answer"
	if len(u.full) > 0 {
		able = "can store a write"
	}
	h := Health{
		State:   HealthNoMajority,
		Summary: fmt.Sprintf("No majority: %d of %d nodes %s, %d are needed.", q.Reachable, q.Voters, able, q.Needed),
		Detail:  "Nothing new is granted and nobody runs twice; settled outcomes are still replayed.",
		Remedy:  remedy + ".",
	}
	if len(u.silent) > 0 {
		h.Remedy += " If they run, ask one of them: this node may be cut off. " +
			"If their data is lost for good, see: onced recover --help"
	}
	return h
}

func (s *ClusterStatus) healthWhileRefusingNewKeys(u unreliableVoters) Health {
	h := Health{State: HealthNoNewKeys, Summary: "No new keys: " + s.NewKeysRefused + "."}
	encrypts := slices.ContainsFunc(s.Nodes, func(n NodeStatus) bool { return n.Lag >= 0 && !n.LacksEncryptionKey })
	if !encrypts {
		h.Detail = "No duplicate runs again. " + *s.Leader + " leads."
		h.Remedy = "put that key into the key files. If it is lost, add a new one, and run: onced encryption activate"
		return h
	}
	h.Detail = "Commits and replays go on. " + *s.Leader + " leads."
	h.Remedy = "free space on each disk that is nearly full"
	if len(u.silent) > 0 {
		h.Remedy += "; bring back " + strings.Join(u.silent, " or ")
	}
	h.Remedy += "."
	return h
}

// workingClusterHealth is the verdict on a cluster that grants new keys.
func workingClusterHealth(leader string, q Quorum, u unreliableVoters, remedy string) Health {
	counts := fmt.Sprintf("%s leads, %d of %d nodes answer, %d", leader, q.Reachable, q.Voters, q.CanLose)
	faults := remedy
	if len(u.weak) > 0 {
		faults = strings.Join(slices.Concat(u.weak, u.remedySteps()), "; ")
	}
	switch {
	case faults == "":
		return Health{HealthOK, "Healthy.", counts + " may be lost.", ""}
	case q.CanLose > 0:
		return Health{HealthDegraded, "Working.", counts + " more may be lost: " + faults + ".", ""}
	case len(u.weak) > 0:
		return Health{HealthDegraded, "Working, but no other node may be lost: " + faults + ".", leader + " leads.", ""}
	}
	return Health{HealthDegraded, "Working, but the next loss stops all writes: " + faults + ".", leader + " leads.", ""}
}
