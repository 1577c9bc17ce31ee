package health

import (
	"fmt"
	"time"
)

// The followers judge the leader, because an unhealthy node cannot be trusted to notice its own
// fault. A follower whose probes keep failing has a complaint, and asks the other voters for
// theirs. If a majority has one, each of them drops the leader: it refuses that node's raft
// connections for a while. To raft this is a partition, so it is safe.

const (
	// basePatience and two election timeouts are how long probes fail before a complaint.
	basePatience = 2 * time.Second
	// BusyPatience is how long probes fail before a complaint about a leader that goes on
	// applying entries.
	BusyPatience = 2 * Stalled
	// Each drop that has not helped doubles the patience, so many times at most.
	maxDoublings = 5
	forgetDrops  = 10 * time.Minute
	// slowLocalOperation is the time for a sync or an entry from which a follower does not
	// complain: it would lead no better.
	slowLocalOperation = time.Second
	// DropFor is how long a drop lasts at most. It allows for an election on slow disks.
	DropFor = 15 * time.Second
	// QuietAtMost is how long the log may be quiet before the leader commits an empty entry.
	QuietAtMost = 15 * time.Second
)

// LeaderTerm is a leader in one term.
type LeaderTerm struct {
	Leader string
	Term   uint64
}

// Complaint says what a follower has against a leader. It is never changed.
type Complaint struct {
	LeaderTerm
	Why string
	At  time.Time
}

// ProbeFailure is how a probe has failed.
type ProbeFailure int

const (
	NoResponse ProbeFailure = iota
	NoConnection
	Refused
	Overloaded
)

// Findings has the complaint and the drops of a judge.
type Findings struct {
	Complaint *Complaint // against the present leader; nil: none
	Dropped   *Complaint // the drop that is in force; nil: none
	LastDrop  *Complaint
}

// LeaderJudge decides from one node's probes whether its leader has failed. The zero value is ready
// for use.
type LeaderJudge struct {
	Findings
	leaderProbeHistory
	proof     uint64 // Facts.LastDecidedIndex at the last check
	led       bool   // this node led at the last check
	doublings int    // drops since another leader last decided a call
}

// leaderProbeHistory is about the probes that were sent to a leader since the last decided call.
type leaderProbeHistory struct {
	leaderTerm    LeaderTerm
	probed        bool
	refused       bool          // it has refused a probe as overloaded
	failure       ProbeFailure  // of the last probe that failed
	cause         error         // the same, for the log
	index         uint64        // the leader's applied index
	failing       time.Duration // since the first probe
	sinceProgress time.Duration // since index last rose
}

// Facts has what a node knows about its leader and itself at one check.
type Facts struct {
	Now              time.Time
	Passed           time.Duration // since the last check
	FollowedLeader   LeaderTerm    // zero if this node leads, or knows no leader
	Leads            bool
	LastDecidedIndex uint64        // the index of the last entry that decided a call of this node
	Busy             time.Duration // how long its present sync or entry has taken
	LeaderIndex      uint64        // the leader's applied index
	SharesBacklog    bool          // the leader must apply earlier entries before it decides, and so would this node
	WaitsForClocks   bool          // as the leader, this node would decide nothing until NTP has had its time
	ElectionTimeout  time.Duration
}

// JudgeStep is what a node must do after a check of its leader.
type JudgeStep int

const (
	Wait       JudgeStep = iota
	AskVoters            // the other voters for their complaints; with a majority, call Drop
	ReviewDrop           // whether a majority does without the dropped leader; if not, call EndDrop
	DropEnded            // the drop has ended
)

// NextStep updates the judge with the latest facts, and returns the next step. why is set if the
// drop has ended.
func (j *LeaderJudge) NextStep(l Facts) (step JudgeStep, why string) {
	served := l.LastDecidedIndex != j.proof
	j.proof = l.LastDecidedIndex
	// A leader's own entries do not show that it serves the others.
	if served && !l.Leads && !j.led || j.LastDrop != nil && l.Now.Sub(j.LastDrop.At) > forgetDrops {
		j.doublings = 0
	}
	j.led = l.Leads

	if served || l.Busy > slowLocalOperation || l.WaitsForClocks || l.FollowedLeader != j.leaderTerm {
		j.leaderProbeHistory = leaderProbeHistory{leaderTerm: l.FollowedLeader}
	}
	if l.LeaderIndex > j.index && l.SharesBacklog {
		j.failing = 0
	}

	patience := (basePatience + 2*l.ElectionTimeout) << j.doublings
	j.Complaint = nil
	if reason := j.updateAndExplainLeaderDrop(l.Passed, l.LeaderIndex, patience); reason != "" {
		j.Complaint = &Complaint{l.FollowedLeader, reason, l.Now}
	}

	switch {
	case j.Dropped == nil && j.failing >= Overdue:
		// Asking makes the others probe, so that their complaints are ready with this one.
		return AskVoters, ""
	case j.Dropped == nil:
		return Wait, ""
	case served && l.FollowedLeader != j.Dropped.LeaderTerm:
		return DropEnded, "another leader decides calls"
	case l.Now.Sub(j.Dropped.At) > DropFor:
		return DropEnded, "no other leader has decided a call in time"
	}
	return ReviewDrop, ""
}

// updateAndExplainLeaderDrop brings the evidence up to date after some time has passed. index is
// the leader's applied index. It returns why the leader should be dropped, or "".
func (h *leaderProbeHistory) updateAndExplainLeaderDrop(passed time.Duration, index uint64, patience time.Duration) string {
	rose := index > h.index
	h.index = index
	if !h.probed {
		return ""
	}

	h.failing += passed
	h.sinceProgress += passed
	if rose {
		h.sinceProgress = 0
	}
	if rose && h.refused {
		h.failing, h.refused = 0, false
	}
	if h.sinceProgress < patience && h.failing < max(BusyPatience, patience) {
		return ""
	}

	how := "does not respond"
	switch h.failure {
	case NoConnection:
		how = "accepts no connection"
	case Refused, Overloaded:
		how = "refuses calls"
	}
	return fmt.Sprintf("it %s, and has decided no call for %v", how, h.failing.Round(time.Second))
}

// DropLeader puts the present complaint into force.
func (j *LeaderJudge) DropLeader() {
	j.Dropped, j.LastDrop = j.Complaint, j.Complaint
	j.doublings = min(j.doublings+1, maxDoublings)
}

// EndDrop ends the drop.
func (j *LeaderJudge) EndDrop() { j.Dropped = nil }

// LastProbeError returns the error of the last probe that failed, or nil.
func (j *LeaderJudge) LastProbeError() error { return j.cause }

// IsProbeDue reports whether this node should probe, when the log has been quiet for so long.
// doubted means that the leader has missed a ping, or that another voter has asked about it.
func (j *LeaderJudge) IsProbeDue(v View, doubted bool, quiet time.Duration) bool {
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

// RecordProbeSent records that a probe is being sent to a leader.
func (j *LeaderJudge) RecordProbeSent(to LeaderTerm) {
	if to.Leader != "" && to == j.leaderTerm {
		j.probed = true
	}
}

// RecordProbeFailure records how a probe has failed.
func (j *LeaderJudge) RecordProbeFailure(to LeaderTerm, how ProbeFailure, cause error) {
	if to != j.leaderTerm || !j.probed {
		return
	}
	j.failure, j.cause = how, cause
	j.refused = j.refused || how == Overloaded
}

// HasComplaintAgainst reports whether the findings hold a complaint against a leader.
func (f Findings) HasComplaintAgainst(leader LeaderTerm) bool {
	return f.Complaint != nil && f.Complaint.LeaderTerm == leader || f.Dropped != nil && f.Dropped.LeaderTerm == leader
}

// CanElect reports whether this node could be part of a majority without its leader.
func (v View) CanElect() bool {
	self := v.Member(v.Self)
	return self.Voter && !self.Halted && !self.Full
}
