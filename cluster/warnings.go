package cluster

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/idem"
)

// warningRegistry has this node's warnings. Their sources post them, so that the reply to a
// ping never waits for a source's disk.
type warningRegistry struct {
	mu       sync.Mutex
	bySource map[string][]idem.Warning
}

// SetWarnings replaces the warnings that source has given before. They appear in the
// status of every node, and in this node's metric onced_warning. They change nothing else.
// Their field Node is ignored.
func (n *Node) SetWarnings(source string, warnings ...idem.Warning) {
	b := &n.warnings
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bySource == nil {
		b.bySource = map[string][]idem.Warning{}
	}
	b.bySource[source] = warnings
}

// toProto returns the warnings for a pong.
func (r *warningRegistry) toProto() []*peerpb.Warning {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []*peerpb.Warning
	for _, source := range slices.Sorted(maps.Keys(r.bySource)) {
		for _, w := range r.bySource[source] {
			all = append(all, &peerpb.Warning{
				Kind:    w.Kind,
				Summary: toValidUTF8(w.Summary),
				Detail:  toValidUTF8(w.Detail),
				Remedy:  toValidUTF8(w.Remedy),
			})
		}
	}
	return all
}

// toValidUTF8 returns s as protobuf demands it. The name of a file need not be UTF-8.
func toValidUTF8(s string) string { return string([]rune(s)) }

// warningsFromPongs returns the warnings of the nodes that have replied.
func warningsFromPongs(pongs []*peerpb.Pong) []idem.Warning {
	var all []idem.Warning
	for _, p := range pongs {
		if p.GetRoom() != peerpb.Room_ROOM_AMPLE {
			all = append(all, newLowDiskSpaceWarning(p))
		}
		for _, w := range p.GetWarnings() {
			all = append(all, idem.Warning{Node: p.NodeId, Kind: w.Kind, Summary: w.Summary, Detail: w.Detail, Remedy: w.Remedy})
		}
	}
	return all
}

func newLowDiskSpaceWarning(p *peerpb.Pong) idem.Warning {
	detail := "the data disk has less than twice its reserve left"
	if p.Room == peerpb.Room_ROOM_SHORT {
		detail = "the data disk has only its reserve left, so this node does not count for new keys"
	}
	return idem.Warning{
		Node: p.NodeId, Kind: "little_room", Summary: "little disk space", Detail: detail,
		Remedy: "free space on that disk, or enlarge it: see docs/repair/node.md#a-full-disk",
	}
}

func newLaggingLearnerWarning(learner *idem.NodeStatus) idem.Warning {
	return idem.Warning{
		Node: learner.ID, Kind: "learner_lags", Summary: "replication lags",
		Detail: fmt.Sprintf("this learner is %d log entries and more than %v behind. No write waits for it, "+
			"but after a recovery from its disk the keys in those entries could run again", learner.Lag, catchUpWithin),
		Remedy: "wait if the learner has just started. If it stays behind, check its disk and its link to the leader: " +
			"see docs/run/sizing.md#distance",
	}
}
