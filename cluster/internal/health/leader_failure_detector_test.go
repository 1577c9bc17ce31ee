package health

import (
	"testing"
	"time"
)

// complainsAfter lets probes fail until the judge complains, and returns how long that took.
func complainsAfter(j *LeaderJudge, l *Facts, how ProbeFailure, each func(*Facts)) time.Duration {
	j.NextStep(*l)
	for passed := l.Passed; passed < time.Minute; passed += l.Passed {
		j.RecordProbeSent(l.FollowedLeader)
		j.RecordProbeFailure(l.FollowedLeader, how, nil)
		l.Now = l.Now.Add(l.Passed)
		each(l)
		if j.NextStep(*l); j.Complaint != nil {
			return passed
		}
	}
	return never
}

const never = -1

func firstLook() *Facts {
	return &Facts{Passed: time.Second, FollowedLeader: LeaderTerm{"n2", 7}, ElectionTimeout: time.Second}
}

func TestWhenAFollowerComplains(t *testing.T) {
	still, applies := func(*Facts) {}, func(l *Facts) { l.LeaderIndex++ }
	for name, c := range map[string]struct {
		how  ProbeFailure
		each func(*Facts)
		want time.Duration
	}{
		"silent":                 {NoResponse, still, 4 * time.Second},
		"silent, but applies":    {NoResponse, applies, BusyPatience},
		"overloaded and hung":    {Overloaded, still, 4 * time.Second},
		"overloaded and applies": {Overloaded, applies, never},
		"the same backlog":       {Refused, func(l *Facts) { l.LeaderIndex, l.SharesBacklog = l.LeaderIndex+1, true }, never},
		"this node is slow too":  {NoResponse, func(l *Facts) { l.Busy = 2 * time.Second }, never},
		"calls are decided":      {NoResponse, func(l *Facts) { l.LastDecidedIndex++ }, never},
	} {
		if got := complainsAfter(new(LeaderJudge), firstLook(), c.how, c.each); got != c.want {
			t.Errorf("%s: the follower complains about its leader after %v, want %v (-1ns means never)",
				name, got, c.want)
		}
	}
}

func TestADropEndsAndTheNextComesLater(t *testing.T) {
	var j LeaderJudge
	l := firstLook()
	first := complainsAfter(&j, l, NoConnection, func(*Facts) {})
	j.DropLeader()
	if step, _ := j.NextStep(*l); step != ReviewDrop || !j.HasComplaintAgainst(l.FollowedLeader) || j.HasComplaintAgainst(LeaderTerm{"n2", 8}) {
		t.Errorf("after dropping the leader: step = %d, findings = %+v; "+
			"want ReviewDrop, and a complaint against that term alone", step, j.Findings)
	}
	l.Now, l.FollowedLeader = l.Now.Add(DropFor+time.Second), LeaderTerm{"n3", 8}
	if step, why := j.NextStep(*l); step != DropEnded || why == "" {
		t.Errorf("after DropFor has passed: step = %d, reason = %q; want DropEnded with a reason", step, why)
	}
	j.EndDrop()
	if second := complainsAfter(&j, l, NoConnection, func(*Facts) {}); second != 2*first {
		t.Errorf("the first complaint came after %v and the one after a drop after %v, want twice the delay",
			first, second)
	}
}
