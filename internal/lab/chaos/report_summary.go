package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Summary says in a few plain lines what a run has done and checked, and where its timeline is.
func (r *Report) Summary(timelineFile string) string {
	var b strings.Builder
	add := func(label string, lines ...string) {
		for _, line := range lines {
			fmt.Fprintf(&b, "%-15s%s\n", label, line)
			label = ""
		}
	}

	add("Done:", fmt.Sprintf("clients placed orders at %s for %.0f s, under %s",
		pluralize(r.Nodes, "node"), r.LoadSeconds, pluralize(len(r.Faults), "fault")))
	add("", r.describeKills()...)
	if r.LinkDelayMs > 0 {
		add("Link delay:", fmt.Sprintf("%g ms each way; the fastest write took %.1f ms", r.LinkDelayMs, r.FastestWriteMs))
	}
	if r.OverlappingEntries > 0 {
		add("Overlap:", fmt.Sprintf("at least %d log entries were made while another was under way", r.OverlappingEntries))
	}
	add("Not reached:", cmp.Or(strings.Join(r.NotReached, ", "), "nothing; every kind of fault that was asked for has happened"))
	add("Succeeded:", r.describeSuccesses()...)
	add("Checked:", r.describeChecks()...)
	if r.Audited == 0 && r.countOrdersRetriedAfterRestore() == 0 {
		add("Not checked:", "whether all outcomes survive a restart or a restore")
	}
	add("Longest pause:", r.describeWritePauses()...)
	add("Timeline:", timelineFile)
	return b.String()
}

func (r *Report) describeKills() []string {
	var leader, follower, all int
	for _, fault := range r.Faults {
		switch {
		case !fault.wasInjected():
		case fault.Name == "kill-all":
			all++
		case fault.Name == "kill" && fault.Leader:
			leader++
		case fault.Name == "kill":
			follower++
		}
	}
	if leader+follower+all == 0 {
		return nil
	}
	return []string{fmt.Sprintf("kills: %d of the leader, %d of a follower, %d of all nodes", leader, follower, all)}
}

func (r *Report) describeSuccesses() (lines []string) {
	const countsPerLine = 5
	for counts := range slices.Chunk(r.Successes, countsPerLine) {
		lines = append(lines, counts.String())
	}
	return lines
}

// describeChecks leaves out a check that the run did not come to.
func (r *Report) describeChecks() []string {
	lines := []string{pluralize(r.Fills, "effect") + " in the ledger, for an order that ran twice"}
	if r.Audited > 0 {
		lines = append(lines,
			pluralize(r.Audited, "outcome")+" on every node after a restart, for one that was lost or changed")
	}
	if retried := r.countOrdersRetriedAfterRestore(); retried > 0 {
		lines = append(lines, pluralize(retried, "order")+" after a restore, for an outcome that was lost or changed")
	}
	return append(lines, pluralize(r.Operations, "call")+", for a response that is not linearizable")
}

func (r *Report) countOrdersRetriedAfterRestore() int {
	if r.Archive == nil {
		return 0
	}
	return r.Archive.Retried
}

func (r *Report) describeWritePauses() []string {
	seconds := func(ms int64) string { return fmt.Sprintf("%.1f s", float64(ms)/1000) }
	if r.Nodes < 3 {
		return []string{seconds(r.LongestGapMs) + " without a write; fewer than three nodes cannot spare one"}
	}

	lines := []string{seconds(r.MajorityGapMs) + " without a write while the faults left a majority up"}
	if r.NoMajorityGapMs > 0 {
		lines = append(lines, seconds(r.NoMajorityGapMs)+" when a fault took the majority away")
	}
	return lines
}

// faultKindsNotInjected returns the names of the wanted faults that were never injected.
func faultKindsNotInjected(wanted []*Fault, done []*InjectedFault) (names []string) {
	for _, kind := range wanted {
		if !slices.ContainsFunc(done, func(i *InjectedFault) bool { return i.Name == kind.Name && i.wasInjected() }) {
			names = append(names, kind.Name)
		}
	}
	return names
}

// pluralize returns a number with its noun, as "1 fault" or "2 faults".
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
