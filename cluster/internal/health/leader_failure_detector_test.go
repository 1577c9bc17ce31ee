package health

import (
	"testing"
	"time"
)

// timeUntilLeaderComplaint lets probes fail until the judge complains, and returns how long that took.
func timeUntilLeaderComplaint(j *LeaderJudge, facts *Facts, how ProbeFailure, each func(*Facts)) time.Duration {
	j.NextStep(*facts)
	for passed := facts.Passed; passed < time.Minute; passed += facts.Passed {
		j.RecordProbeSent(facts.FollowedLeader)
		j.RecordProbeFailure(facts.FollowedLeader, how, nil)
		facts.Now = facts.Now.Add(facts.Passed)
		each(facts)
		if j.NextStep(*facts); j.Complaint != nil {
			return passed
		}
	}
	return neverComplains
}

const neverComplains = -1

func initialFollowerFacts() *Facts {
	return &Facts{Passed: time.Second, FollowedLeader: LeaderTerm{"n2", 7}, ElectionTimeout: time.Second}
}

func TestFollowerComplainsOnlyOfAnUnresponsiveLeader(t *testing.T) {
	still, applies := func(*Facts) {}, func(facts *Facts) { facts.LeaderIndex++ }
	for name, c := range map[string]struct {
		how  ProbeFailure
		each func(*Facts)
		want time.Duration
	}{
		"silent":                    {NoResponse, still, 4 * time.Second},
		"silent, but applies":       {NoResponse, applies, BusyPatience},
		"overloaded and hung":       {Overloaded, still, 4 * time.Second},
		"overloaded and applies":    {Overloaded, applies, neverComplains},
		"the same backlog":          {Refused, func(facts *Facts) { facts.LeaderIndex, facts.SharesBacklog = facts.LeaderIndex+1, true }, neverComplains},
		"it would wait for NTP too": {Refused, func(facts *Facts) { facts.WaitsForClocks = true }, neverComplains},
		"this node is slow too":     {NoResponse, func(facts *Facts) { facts.Busy = 2 * time.Second }, neverComplains},
		"calls are decided":         {NoResponse, func(facts *Facts) { facts.LastDecidedIndex++ }, neverComplains},
	} {
		if got := timeUntilLeaderComplaint(new(LeaderJudge), initialFollowerFacts(), c.how, c.each); got != c.want {
			t.Errorf("%s: the follower complains about its leader after %v, want %v (-1ns means never)",
				name, got, c.want)
		}
	}
}

func TestDroppingALeaderExpiresAndDoublesTheNextDelay(t *testing.T) {
	var j LeaderJudge
	facts := initialFollowerFacts()
	first := timeUntilLeaderComplaint(&j, facts, NoConnection, func(*Facts) {})
	j.DropLeader()
	if step, _ := j.NextStep(*facts); step != ReviewDrop || !j.HasComplaintAgainst(facts.FollowedLeader) ||
		j.HasComplaintAgainst(LeaderTerm{"n2", 8}) {
		t.Errorf("after dropping the leader: step = %d, findings = %+v; "+
			"want ReviewDrop, and a complaint against that term alone", step, j.Findings)
	}
	facts.Now, facts.FollowedLeader = facts.Now.Add(DropFor+time.Second), LeaderTerm{"n3", 8}
	if step, why := j.NextStep(*facts); step != DropEnded || why == "" {
		t.Errorf("after DropFor has passed: step = %d, reason = %q; want DropEnded with a reason", step, why)
	}
	j.EndDrop()
	if second := timeUntilLeaderComplaint(&j, facts, NoConnection, func(*Facts) {}); second != 2*first {
		t.Errorf("the first complaint came after %v and the one after a drop after %v, want twice the delay",
			first, second)
	}
}
