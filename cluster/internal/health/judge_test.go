package health

import (
	"testing"
	"time"
)

// complainsAfter lets probes fail until the judge complains, and returns how long that took.
func complainsAfter(j *Judge, l *Look, how Failure, each func(*Look)) time.Duration {
	j.Weigh(*l)
	for passed := l.Passed; passed < time.Minute; passed += l.Passed {
		j.Probing(l.Follows)
		j.Failed(l.Follows, how, nil)
		l.Now = l.Now.Add(l.Passed)
		each(l)
		if j.Weigh(*l); j.Complaint != nil {
			return passed
		}
	}
	return never
}

const never = -1

func firstLook() *Look {
	return &Look{Passed: time.Second, Follows: Reign{"n2", 7}, ElectionTimeout: time.Second}
}

func TestWhenAFollowerComplains(t *testing.T) {
	still, applies := func(*Look) {}, func(l *Look) { l.LeaderIndex++ }
	for name, c := range map[string]struct {
		how  Failure
		each func(*Look)
		want time.Duration
	}{
		"silent":                 {NoResponse, still, 4 * time.Second},
		"silent, but applies":    {NoResponse, applies, BusyPatience},
		"overloaded and hung":    {Overloaded, still, 4 * time.Second},
		"overloaded and applies": {Overloaded, applies, never},
		"the same backlog":       {Refused, func(l *Look) { l.LeaderIndex, l.SharesBacklog = l.LeaderIndex+1, true }, never},
		"this node is slow too":  {NoResponse, func(l *Look) { l.Busy = 2 * time.Second }, never},
		"calls are decided":      {NoResponse, func(l *Look) { l.Proof++ }, never},
	} {
		if got := complainsAfter(new(Judge), firstLook(), c.how, c.each); got != c.want {
			t.Errorf("%s: after %v, want %v", name, got, c.want)
		}
	}
}

func TestADropEndsAndTheNextComesLater(t *testing.T) {
	var j Judge
	l := firstLook()
	first := complainsAfter(&j, l, NoConnection, func(*Look) {})
	j.Drop()
	if step, _ := j.Weigh(*l); step != Review || !j.Accuses(l.Follows) || j.Accuses(Reign{"n2", 8}) {
		t.Errorf("step %d with the findings %+v", step, j.Findings)
	}
	l.Now, l.Follows = l.Now.Add(DropFor+time.Second), Reign{"n3", 8}
	if step, why := j.Weigh(*l); step != ListenAgain || why == "" {
		t.Errorf("step %d, %q", step, why)
	}
	j.Listen()
	if second := complainsAfter(&j, l, NoConnection, func(*Look) {}); second != 2*first {
		t.Errorf("complaints after %v and %v", first, second)
	}
}
