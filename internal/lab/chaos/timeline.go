package chaos

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// period is a part of a run, in nanoseconds on the history's clock.
type period struct{ from, to int64 }

func (p period) length() time.Duration { return time.Duration(p.to - p.from) }

// timeline says what happened when, while the clients of a run were working.
type timeline struct {
	period
	members []string
	faults  []*InjectedFault
	writes  []*Op // those that were acknowledged, in the order of their responses
}

func newTimeline(load period, members []string, faults []*InjectedFault, ops []*Op) *timeline {
	t := &timeline{period: load, members: members}
	for _, fault := range faults {
		if fault.wasInjected() {
			t.faults = append(t.faults, fault)
		}
	}

	for _, o := range ops {
		if o.isAcknowledgedWrite() && o.Return >= load.from && o.Return < load.to {
			t.writes = append(t.writes, o)
		}
	}
	slices.SortStableFunc(t.writes, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	return t
}

// targetsOf returns the nodes that a fault has hit, and "archive" if it has hit that.
func (t *timeline) targetsOf(fault *InjectedFault) []string {
	if fault.Target == "all" {
		return t.members
	}
	return strings.Split(strings.ReplaceAll(fault.Target, "->", "+"), "+")
}

// leadership is a period in which one node is known to have led.
type leadership struct {
	period
	node string
}

// maxLeadershipGap is how far apart two responses may be that show one leadership.
const maxLeadershipGap = 500 * time.Millisecond

// leaderships returns who led when. Only acknowledged writes count: in other responses,
// a node that is cut off still names the leader that it knew last.
func (t *timeline) leaderships() (all []leadership) {
	var newestIndex uint64
	for _, o := range t.writes {
		overtaken := o.Answer.Index < newestIndex // as the response of a node that was paused
		if overtaken || o.Leader == "" {
			continue
		}
		newestIndex = o.Answer.Index

		last := len(all) - 1
		if last >= 0 && all[last].node == o.Leader && time.Duration(o.Return-all[last].to) <= maxLeadershipGap {
			all[last].to = o.Return
		} else {
			all = append(all, leadership{period{o.Return, o.Return}, o.Leader})
		}
	}
	return all
}

// majorityLossOutages returns, for each fault that took the majority away, the longest period without a write
// between its start and the time when the nodes were ready again.
func (t *timeline) majorityLossOutages() (all []period) {
	pauses := t.gapsBetweenWrites()
	for _, fault := range t.faults {
		if !fault.stopsWrites {
			continue
		}

		ready := fault.active.to + fault.ReadyMs*int64(time.Millisecond)
		longest := period{fault.active.from, fault.active.from}
		for _, p := range pauses {
			if part := (period{max(p.from, fault.active.from), min(p.to, ready)}); part.length() > longest.length() {
				longest = part
			}
		}
		all = append(all, longest)
	}
	return all
}

// gapsBetweenWrites returns the periods between the acknowledged writes.
func (t *timeline) gapsBetweenWrites() (all []period) {
	last := t.from
	for _, o := range t.writes {
		all = append(all, period{last, o.Return})
		last = o.Return
	}
	return append(all, period{last, t.to})
}

// longestPauseWithoutAndWithOutage returns the longest time without a write outside of the outages, and the
// longest that includes a part of one. An outage excuses nothing before or after it.
func (t *timeline) longestPauseWithoutAndWithOutage() (withMajority, withoutMajority time.Duration) {
	outages := t.majorityLossOutages()
	for _, whole := range t.gapsBetweenWrites() {
		rest := whole
		for _, outage := range outages {
			if outage.from < whole.to && outage.to > whole.from {
				withoutMajority = max(withoutMajority, whole.length())
				withMajority = max(withMajority, period{rest.from, outage.from}.length())
				rest.from = outage.to
			}
		}
		withMajority = max(withMajority, rest.length())
	}
	return withMajority, withoutMajority
}

// writeRates returns the acknowledged writes a second, for each whole interval.
func (t *timeline) writeRates(interval time.Duration) []float64 {
	rates := make([]float64, t.length()/interval)
	for _, o := range t.writes {
		if i := int(time.Duration(o.Return-t.from) / interval); i < len(rates) {
			rates[i] += 1 / interval.Seconds()
		}
	}
	return rates
}
