package health

import (
	"fmt"
	"time"
)

// The followers judge the leader, because a sick node cannot be trusted to notice its own
// sickness. A follower whose probes keep failing has a complaint, and asks the other voters
// for theirs. If a majority has one, each of them drops the leader: it refuses that node's
// raft connections for a while. To raft this is a partition, so it is safe.

const (
	// basePatience and two election timeouts are how long probes fail before a complaint.
	basePatience = 2 * time.Second
	// BusyPatience is the same for a leader that goes on applying entries.
	BusyPatience = 2 * Stalled
	// Each drop that has not helped doubles the patience, so many times at most.
	maxDoublings = 5
	forgetDrops  = 10 * time.Minute
	// slowHere is how long a sync or an entry takes on a node that is no better than its leader.
	slowHere = time.Second
	// DropFor is how long a drop lasts at most. It allows for an election on slow disks.
	DropFor = 15 * time.Second
	// QuietAtMost is how long the log may be quiet before the leader commits an empty entry.
	QuietAtMost = 15 * time.Second
)

// Reign is a leader in one term.
type Reign struct {
	Leader string
	Term   uint64
}

// Complaint says what a follower has against a leader. It is never changed.
type Complaint struct {
	Reign
	Why string
	At  time.Time
}

// Failure is how a probe has failed.
type Failure int

const (
	NoResponse Failure = iota
	NoConnection
	Refused
	Overloaded
)

// Findings is what a judge has found.
type Findings struct {
	Complaint *Complaint // against the present leader; nil: none
	Dropped   *Complaint // the drop that is in force; nil: none
	LastDrop  *Complaint
}

// Judge weighs what one node sees of its leader. The zero value is ready for use.
type Judge struct {
	Findings
	evidence
	proof     uint64 // Look.Proof at the last look
	led       bool   // this node led at the last look
	doublings int    // drops since another leader last decided a call
}

// evidence is about the probes that were sent to a leader since the last decided call.
type evidence struct {
	reign   Reign
	probed  bool
	refused bool          // it has refused a probe as overloaded
	failure Failure       // of the last probe that failed
	cause   error         // the same, for the log
	index   uint64        // the leader's applied index
	failing time.Duration // since the first probe
	still   time.Duration // since index last rose
}

// Look has the facts that a judge weighs.
type Look struct {
	Now             time.Time
	Passed          time.Duration // since the last look
	Follows         Reign         // zero if this node leads, or knows no leader
	Leads           bool
	Proof           uint64        // the index of the last entry that decided a call of this node
	Busy            time.Duration // how long its present sync or entry has taken
	LeaderIndex     uint64        // the leader's applied index
	SharesBacklog   bool          // the leader must apply earlier entries before it decides, and so would this node
	ElectionTimeout time.Duration
}

// Step is what a node must do after a look.
type Step int

const (
	Wait        Step = iota
	Ask              // the other voters for their complaints; with a majority, call Drop
	Review           // whether a majority does without the dropped leader; if not, call Listen
	ListenAgain      // the drop has ended
)

// Weigh takes a look, and returns the next step. why is set with ListenAgain.
func (j *Judge) Weigh(l Look) (step Step, why string) {
	served := l.Proof != j.proof
	j.proof = l.Proof
	// A leader's own entries do not show that it serves the others.
	if served && !l.Leads && !j.led || j.LastDrop != nil && l.Now.Sub(j.LastDrop.At) > forgetDrops {
		j.doublings = 0
	}
	j.led = l.Leads
	if served || l.Busy > slowHere || l.Follows != j.reign {
		j.evidence = evidence{reign: l.Follows}
	}
	if l.LeaderIndex > j.index && l.SharesBacklog {
		j.failing = 0
	}
	patience := (basePatience + 2*l.ElectionTimeout) << j.doublings
	j.Complaint = nil
	if charge := j.weigh(l.Passed, l.LeaderIndex, patience); charge != "" {
		j.Complaint = &Complaint{l.Follows, charge, l.Now}
	}
	switch {
	case j.Dropped == nil && j.failing >= Overdue:
		// Asking makes the others probe, so that their complaints are ready with this one.
		return Ask, ""
	case j.Dropped == nil:
		return Wait, ""
	case served && l.Follows != j.Dropped.Reign:
		return ListenAgain, "another leader decides calls"
	case l.Now.Sub(j.Dropped.At) > DropFor:
		return ListenAgain, "no other leader has decided a call in time"
	}
	return Review, ""
}

// weigh brings the evidence up to date after some time has passed. index is the leader's
// applied index. It returns why the leader should be dropped, or "".
func (e *evidence) weigh(passed time.Duration, index uint64, patience time.Duration) string {
	rose := index > e.index
	e.index = index
	if !e.probed {
		return ""
	}
	e.failing += passed
	e.still += passed
	if rose {
		e.still = 0
	}
	if rose && e.refused {
		e.failing, e.refused = 0, false
	}
	if e.still < patience && e.failing < max(BusyPatience, patience) {
		return ""
	}
	how := "does not respond"
	switch e.failure {
	case NoConnection:
		how = "accepts no connection"
	case Refused, Overloaded:
		how = "refuses calls"
	}
	return fmt.Sprintf("it %s, and has decided no call for %v", how, e.failing.Round(time.Second))
}

// Drop puts the present complaint into force.
func (j *Judge) Drop() {
	j.Dropped, j.LastDrop = j.Complaint, j.Complaint
	j.doublings = min(j.doublings+1, maxDoublings)
}

// Listen ends the drop.
func (j *Judge) Listen() { j.Dropped = nil }

// Cause returns the error of the last probe that failed, or nil.
func (j *Judge) Cause() error { return j.cause }

// ProbeDue reports whether this node should probe, when the log has been quiet for so long.
// doubted means that the leader has missed a ping, or that another voter has asked about it.
func (j *Judge) ProbeDue(v View, doubted bool, quiet time.Duration) bool {
	switch {
	case doubted || j.probed || v.Member(v.Self).Waited > Overdue:
		return true
	case v.SelfIsSlow(): // only new entries show that the disk has recovered
		return quiet > Overdue
	case v.Leader == v.Self:
		return quiet > QuietAtMost
	}
	return quiet > QuietAtMost+Stalled // so that the leader's entry serves all
}

// Probing notes that a probe is being sent to a leader.
func (j *Judge) Probing(to Reign) {
	if to.Leader != "" && to == j.reign {
		j.probed = true
	}
}

// Failed notes how a probe has failed.
func (j *Judge) Failed(to Reign, how Failure, cause error) {
	if to != j.reign || !j.probed {
		return
	}
	j.failure, j.cause = how, cause
	j.refused = j.refused || how == Overloaded
}

// Accuses reports whether the findings hold a complaint against a leader.
func (f Findings) Accuses(leader Reign) bool {
	return f.Complaint != nil && f.Complaint.Reign == leader || f.Dropped != nil && f.Dropped.Reign == leader
}

// CanElect reports whether this node could be part of a majority without its leader.
func (v View) CanElect() bool {
	self := v.Member(v.Self)
	return self.Voter && !self.Halted && !self.Full
}
