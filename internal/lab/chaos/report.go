package chaos

import (
	"fmt"
	"sort"
	"strings"
)

// Report has the results of a run.
type Report struct {
	Pass     bool    `json:"pass"`
	Seed     uint64  `json:"seed"`
	Commit   string  `json:"commit"`
	Command  string  `json:"command"`
	Workload string  `json:"workload"`
	Nodes    int     `json:"nodes"`
	Seconds  float64 `json:"seconds"` // the requested length

	Operations       int    `json:"operations"`
	Keys             int    `json:"keys"`
	Fills            int    `json:"fills"`
	Audited          int    `json:"auditedOutcomes"` // every node was asked for each
	Hashes           int    `json:"comparedStates"`  // indexes at which at least two nodes were seen
	DoubleGrants     int    `json:"doubleGrants"`
	LostOutcomes     int    `json:"lostOutcomes"`
	DifferingReplays int    `json:"differingReplays"`
	Linearizable     string `json:"linearizable"` // yes, no, undecided
	LongestGapMs     int64  `json:"longestGapMs"`
	Changes          int    `json:"changes"`     // nodes that joined or left
	ChangeGapMs      int64  `json:"changeGapMs"` // LongestGapMs during these changes
	AdminRounds      int    `json:"adminRounds"` // of policy changes, a redaction and a hold
	KeptRepeats      int    `json:"keptRepeats"` // of keys that are kept for ever, refused after their retention
	WorstSkewMs      int64  `json:"worstSkewMs"` // difference between log time and this host's clock

	// LongestGapMs while a majority was up, and when a fault took it away. Both need three nodes.
	MajorityGapMs   int64 `json:"majorityGapMs,omitzero"`
	NoMajorityGapMs int64 `json:"noMajorityGapMs,omitzero"`

	// Only with a Config.LinkDelay. The fastest acknowledged write shows that the delay was there.
	LinkDelayMs    float64 `json:"linkDelayMs,omitzero"`
	FastestWriteMs float64 `json:"fastestWriteMs,omitzero"`

	// Only for distant nodes: at least so many entries were made while another was under way.
	OverlappingEntries int `json:"overlappingEntries,omitzero"`

	LoadSeconds  float64 `json:"loadSeconds"`
	AuditSeconds float64 `json:"auditSeconds"`
	CheckSeconds float64 `json:"checkSeconds"`

	Surge   *SurgeReport   `json:"surge,omitempty"`
	Plain   *SurgeReport   `json:"plain,omitempty"` // of the surge's plain HTTP callers
	Archive *ArchiveReport `json:"archive,omitempty"`

	Faults  []*InjectedFault `json:"faults"`
	Reasons []string         `json:"reasons,omitempty"` // why it failed

	Successes  Successes `json:"successes"`        // none if a fault has failed the run
	NotReached []string  `json:"faultsNotReached"` // kinds that were asked for, and never injected

	timeline *timeline
}

func newReport(c Config) *Report {
	return &Report{
		Seed: c.Seed, Commit: buildCommitOf(c.Binary), Command: c.Command, Workload: c.Workload, Nodes: c.Nodes,
		Seconds: c.For.Seconds(), LinkDelayMs: fractionalMillis(c.LinkDelay), Linearizable: "no",
	}
}

func (r *Report) addFailure(format string, args ...any) {
	r.Reasons = append(r.Reasons, fmt.Sprintf(format, args...))
}

func (r *Report) addFindings(f *Findings) {
	r.Operations, r.Keys = f.Operations, f.Keys
	r.DoubleGrants, r.LostOutcomes, r.DifferingReplays = f.DoubleGrants, f.LostOutcomes, f.DifferingReplays
	switch {
	case f.Linearizable && f.Undecided == 0:
		r.Linearizable = "yes"
	case f.Linearizable:
		r.Linearizable = "undecided"
	}
	r.Reasons = append(r.Reasons, f.Reasons...)
}

// decidePass sets Pass if nothing is wrong.
func (r *Report) decidePass() {
	r.Pass = len(r.Reasons) == 0 && r.DoubleGrants == 0 && r.LostOutcomes == 0 && r.DifferingReplays == 0 &&
		r.Linearizable == "yes"
}

func (r *Report) passOrFail() string {
	if r.Pass {
		return "PASS"
	}
	return "FAIL"
}

// Verdict returns the last line of a run's output.
func (r *Report) Verdict() string {
	line := fmt.Sprintf("%s seed=%d operations=%d faults=%d double_grants=%d lost_outcomes=%d differing_replays=%d linearizable=%s longest_gap_ms=%d",
		r.passOrFail(), r.Seed, r.Operations, len(r.Faults),
		r.DoubleGrants, r.LostOutcomes, r.DifferingReplays, r.Linearizable, r.LongestGapMs)
	if r.LinkDelayMs > 0 {
		line += fmt.Sprintf(" link_delay_ms=%g", r.LinkDelayMs)
	}
	if r.OverlappingEntries > 0 {
		line += fmt.Sprintf(" overlapping_entries=%d", r.OverlappingEntries)
	}
	if r.Surge != nil {
		line += fmt.Sprintf(" %s recovery_ms=%d", r.Surge, r.Surge.RecoveryMs)
	}
	if p := r.Plain; p != nil {
		line += fmt.Sprintf(" plain_orders=%d plain_failed_calls=%d plain_double=%d plain_lost=%d plain_no_outcome=%d plain_recovery_ms=%d",
			p.Orders, p.FailedCalls, p.Double, p.Lost, p.NoOutcome, p.RecoveryMs)
	}
	if r.Archive != nil {
		line += " " + r.Archive.String()
	}
	return line
}

// failoverTimes returns the sorted times from a fault on the leader, which leaves a
// majority, to the next acknowledged write.
func (r *Report) failoverTimes(kinds ...string) (ms []int64) {
	for _, i := range r.Faults {
		for _, k := range kinds {
			if i.Name == k && i.Leader && !i.stopsWrites && i.WriteMs >= 0 {
				ms = append(ms, i.WriteMs)
			}
		}
	}
	sort.Slice(ms, func(a, b int) bool { return ms[a] < ms[b] })
	return ms
}

// quantile returns the q-quantile of sorted values.
func quantile(sorted []int64, q float64) int64 {
	if len(sorted) == 0 {
		return -1
	}
	return sorted[min(len(sorted)-1, int(q*float64(len(sorted))))]
}

// RowHead returns the head of the table for the run's row. Runs with an archive have their own.
func (r *Report) RowHead() string {
	head, rule := "| run | `onced-chaos run` with | commit | operations | faults | longest time without a write |",
		"|---|---|---|--:|--:|--:|"
	if r.Archive != nil {
		head += " restores compared | objects removed | fills to import | orders retried | filled twice |"
		rule += "--:|--:|--:|--:|--:|"
	}
	return head + "\n" + rule + "\n"
}

// Row returns a run that has passed as one row, for cmd/onced-chaos/README.md.
func (r *Report) Row(name string) string {
	row := fmt.Sprintf("| %s | `%s` | %s | %d | %d | %d ms |",
		name, strings.TrimPrefix(r.Command, "onced-chaos run "), r.Commit, r.Operations, len(r.Faults), r.LongestGapMs)
	if a := r.Archive; a != nil {
		row += fmt.Sprintf(" %d | %d | %d | %d | %d |", a.Restores, a.Removed, a.Forgotten, a.Retried, r.DoubleGrants)
	}
	return row + "\n"
}

// Markdown returns all figures of a run as tables.
func (r *Report) Markdown() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("`%s` at commit %s:", r.Command, r.Commit)
	line("")
	line("    %s", r.Verdict())
	line("")

	line("| figure | reached |")
	line("|---|---|")
	line("| nodes, workload, load | %d, %s, %.0f s |", r.Nodes, r.Workload, r.LoadSeconds)
	if r.LinkDelayMs > 0 {
		line("| delay of each link, each way; fastest acknowledged write | %g ms; %.1f ms |", r.LinkDelayMs, r.FastestWriteMs)
	}
	line("| client operations, all checked | %d on %d keys |", r.Operations, r.Keys)
	line("| successes | %s |", r.Successes)
	line("| orders filled at the exchange | %d |", r.Fills)
	if r.KeptRepeats > 0 {
		line("| repeats of kept keys, refused after their retention | %d |", r.KeptRepeats)
	}
	line("| acknowledged outcomes, each replayed by every node after a stop of all | %d |", r.Audited)
	line("| indexes at which the states of two nodes or more were compared | %d |", r.Hashes)
	line("| longest time without an acknowledged write | %d ms |", r.LongestGapMs)
	if r.Changes > 0 {
		line("| the same while a node came or went, %d times | %d ms |", r.Changes, r.ChangeGapMs)
	}
	line("| log time from this machine's clock, at most | %d ms |", r.WorstSkewMs)
	if f := r.failoverTimes("kill", "restart", "pause", "isolate"); len(f) > 0 {
		line("| leader lost (kill, stop, pause, isolate) to the next acknowledged write | median %d ms, p99 %d ms, of %d |",
			quantile(f, 0.5), quantile(f, 0.99), len(f))
	}
	line("| time: load, audit, check | %.0f s, %.1f s, %.1f s |", r.LoadSeconds, r.AuditSeconds, r.CheckSeconds)
	line("")

	line("| fault | times | on the leader | next acknowledged write, median and worst | one proof of effect |")
	line("|---|---|---|---|---|")
	for _, f := range Faults() {
		var ms []int64
		times, leader, proof := 0, 0, ""
		for _, i := range r.Faults {
			if i.Name != f.Name {
				continue
			}
			times++
			if i.Leader {
				leader++
			}
			if i.WriteMs >= 0 {
				ms = append(ms, i.WriteMs)
			}
			if proof == "" {
				proof = i.Proof
			}
		}

		if times == 0 {
			continue
		}
		sort.Slice(ms, func(a, b int) bool { return ms[a] < ms[b] })
		line("| %s | %d | %d | %d ms, %d ms | %s |", f.Name, times, leader, quantile(ms, 0.5), quantile(ms, 1), proof)
	}
	return b.String()
}
