package cluster

import "github.com/onced/onced/fsm"

// ReplayEach replays from this node's memory those of the commands whose response can
// never change, and returns their positions. The commands must not depend on each other.
// Records may lack their responses, as with OmitLargeResponses.
func (n *Node) ReplayEach(cmds []*fsm.Command) (d *fsm.Decision, replayed []int) {
	d = &fsm.Decision{Local: true}
	diskReads := n.prefetchRecordsForCommands(cmds, fewResponses)
	n.readStateForResponseReplay(func(m *fsm.Machine, now fsm.Time) {
		d.Index, d.Time, d.Lease = m.Index(), now, m.Moment().Lease
		responses := fewResponses
		for i, c := range cmds {
			if r, ok := m.ReplayWithin(c, now, &responses); ok {
				if replayed == nil {
					d.Results, replayed = make([]fsm.Result, 0, len(cmds)-i), make([]int, 0, len(cmds)-i)
				}
				d.Results, replayed = append(d.Results, r), append(replayed, i)
			}
		}
	})
	n.throttleDuplicatesReadFromDisk(n.ctx, diskReads)
	n.localResponses.Add(uint64(len(replayed)))
	n.replayCounter.CountReplaysIn(d)
	return d, replayed
}
