package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// expandEvidenceVariants returns each piece of evidence in n forms.
func expandEvidenceVariants(all []Evidence, n int, change func(e *Evidence, i int)) (varied []Evidence) {
	for _, e := range all {
		for i := range n {
			next := e
			change(&next, i)
			varied = append(varied, next)
		}
	}
	return varied
}

// The node was down from 10 to 20.
var uptimeWithPause = Uptime{}.BeginPause(10).RecordRunning(20).RecordRunning(30)

// In sampleFamilies, the cluster "new" is a successor.
var sampleFamilies = []Family{
	{Own: uptimeWithPause, Unread: true},
	{Own: uptimeWithPause, Births: []ClusterCreation{{"unknown", 0}, {"before", 5}, {"after", 25}, {"just now", 35}}},
	{Own: uptimeWithPause, Births: []ClusterCreation{{"drill", 15}}, Peers: []Uptime{uptimeWithPause, {Until: 16}}},
	{Own: uptimeWithPause, Births: []ClusterCreation{{"new", 15}}, Peers: []Uptime{uptimeWithPause, {}, {Until: 14}, {Archived: 14}}},
	{Own: uptimeWithPause, Births: []ClusterCreation{{"new", 15}, {"drill", 16}, {"newer", 17}}, Ignored: []string{"drill"}},
}

func allEvidenceCombinations(nodes int) []Evidence {
	lost := Loss{Had: 9, Has: 7}
	witnesses := []Witness{{State: Failing}}
	for _, state := range []WitnessState{Missing, New, Compared} {
		witnesses = append(witnesses, Witness{State: state}, Witness{State: state, Loss: lost})
	}
	all := []Evidence{{NodeID: "n1", Index: 7, OthersAreMajority: nodes-1 > nodes/2}}
	for range 2 { // --witness-file and --backup-dir; the first that is set is written regularly
		all = expandEvidenceVariants(all, len(witnesses)+1, func(e *Evidence, i int) {
			if i < len(witnesses) {
				w := witnesses[i]
				w.Regular = len(e.Witnesses) == 0
				e.Witnesses = append(slices.Clone(e.Witnesses), w)
			}
		})
	}
	all = expandEvidenceVariants(all, 3, func(e *Evidence, i int) {
		e.Archive = []Archive{{}, {Unread: true}, {Loss: lost}}[i]
	})
	all = expandEvidenceVariants(all, len(sampleFamilies), func(e *Evidence, i int) { e.Family = sampleFamilies[i] })
	all = expandEvidenceVariants(all, 2, func(e *Evidence, i int) { e.Remembered = []Loss{{}, lost}[i] })
	all = expandEvidenceVariants(all, 2, func(e *Evidence, i int) { e.Running = i == 1 })
	all = expandEvidenceVariants(all, 2, func(e *Evidence, i int) { e.Disposable = i == 1 })
	all = expandEvidenceVariants(all, 3, func(e *Evidence, i int) { e.TrustedIndex = []uint64{0, 6, 7}[i] })
	return expandEvidenceVariants(all, nodes, func(e *Evidence, othersRunning int) { e.Vouched = othersRunning > nodes/2 })
}

// applyRemedy returns the evidence after an operator has applied a remedy, as the decision's text describes it.
func applyRemedy(t *testing.T, e Evidence, d Decision, way RemedyKind, nodes int) Evidence {
	says := func(words string) string {
		_, rest, found := strings.Cut(d.Remedy, words)
		if !found {
			t.Fatalf("remedy %d is offered, but the text %q does not say %q", way, d.Remedy, words)
		}
		return rest
	}

	switch way {
	case RepairWitness:
		says("Mount or repair")
		e.Witnesses = slices.Clone(e.Witnesses)
		for i := range e.Witnesses {
			e.Witnesses[i].State = Compared
		}
	case StartOthers:
		says("majority")
		e.Vouched = nodes-1 > nodes/2
	case DeclareDisposable:
		says("--witness-disposable")
		e.Disposable = true
	case TrustData:
		_, _ = fmt.Sscan(says("--trust-data n1:"), &e.TrustedIndex)
	case IgnoreSuccessor:
		e.Family.Ignored = strings.Split(says("--ignore-successor "), ",")
	case ReplaceData: // a new data directory has no notes, and another instance
		e = Evidence{NodeID: e.NodeID, Witnesses: []Witness{{State: New}}}
	}
	return e
}

func TestDecideServesWaitsOrRefusesForAllEvidence(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3, 5} {
		for _, e := range allEvidenceCombinations(nodes) {
			has := func(state WitnessState) bool {
				return slices.ContainsFunc(e.Witnesses, func(w Witness) bool { return w.State == state })
			}
			lost := e.Remembered.Had+e.Archive.Loss.Had > 0 || slices.ContainsFunc(e.Witnesses, func(w Witness) bool { return w.Loss.Had > 0 })
			want := Serve
			switch {
			case lost, len(e.Family.Births) > 0 && e.Family.Births[0].ID == "new":
				want = Refuse
			case e.Running, e.Vouched, e.TrustedIndex == 7:
			case has(Failing):
				want = Wait
			case has(Missing) && !e.Disposable && e.Witnesses[0].State != Compared:
				want = Wait
			}

			d := Decide(e)
			if d.Action != want || (len(d.Ways) == 0) != (want == Serve) || want == Serve && d.Unverified != (e.Archive.Unread || e.Family.Unread) {
				t.Fatalf("%d nodes, evidence %+v: decision = %+v; "+
					"want action %d (0 serve, 1 wait, 2 refuse), "+
					"remedies unless it serves, and Unverified if a source is unread",
					nodes, e, d, want)
			}

			for _, way := range d.Ways {
				next := applyRemedy(t, e, d, way, nodes)
				after := Decide(next)
				if way == IgnoreSuccessor && after.Action == Wait { // a second obstacle, with ways of its own
					after = Decide(applyRemedy(t, next, after, TrustData, nodes))
				}
				if after.Action != Serve {
					t.Fatalf("%d nodes, evidence %+v: decision after the offered remedy %d = %+v, "+
						"want the node to serve", nodes, e, way, after)
				}
			}
		}
	}
}

func TestDataLossIsPersistedUnlessARestartWouldDetectIt(t *testing.T) {
	t.Parallel()
	lost := Loss{Had: 9, Has: 7}
	for name, e := range map[string]Evidence{
		"":                     {Index: 7, Witnesses: []Witness{{State: Compared, Loss: lost}}},
		"another file":         {Index: 7, Witnesses: []Witness{{State: Missing, Loss: lost}}},
		"the archive":          {Index: 7, Archive: Archive{Loss: lost}},
		"the node has gone on": {Index: 8, Witnesses: []Witness{{State: Compared, Loss: lost}}},
	} {
		if d := Decide(e); d.Remember != (name != "") {
			t.Errorf("case %q: decision on lost entries = %+v, want Remember = %t", name, d, name != "")
		}
	}
}

func TestAReplacedNodeIsToldToImportBeforeItsDataIsEmptied(t *testing.T) {
	t.Parallel()
	remedy := Evidence{NodeID: "n1"}.newClusterReplacedRefusal([]ClusterCreation{{ID: "new", Date: 1}}).Remedy
	before, _, empties := strings.Cut(remedy, "empty its data directory")
	if !empties || !strings.Contains(before, "--for-import") {
		t.Errorf("remedy for a replaced cluster = %q, want --for-import before the advice to empty the data directory",
			remedy)
	}
}
