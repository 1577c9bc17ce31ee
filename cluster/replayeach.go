package cluster

import "github.com/onced/onced/fsm"

// ReplayEach answers from this node's memory those of the commands whose answer can
// never change, and returns their positions. The commands must not depend on each other.
// Records may lack their responses, as with ProposeSparingly.
func (n *Node) ReplayEach(cmds []*fsm.Command) (d *fsm.Decision, answered []int) {
	d = &fsm.Decision{Local: true}
	old := n.readAheadOf(cmds, fewResponses)
	n.readForReplays(func(m *fsm.Machine, now fsm.Time) {
		d.Index, d.Time, d.Lease = m.Index(), now, m.Moment().Lease
		responses := fewResponses
		for i, c := range cmds {
			if r, ok := m.ReplayWithin(c, now, &responses); ok {
				if answered == nil {
					d.Results, answered = make([]fsm.Result, 0, len(cmds)-i), make([]int, 0, len(cmds)-i)
				}
				d.Results, answered = append(d.Results, r), append(answered, i)
			}
		}
	})
	n.restAfterOld(n.ctx, old)
	n.local.Add(uint64(len(answered)))
	n.count.served(d)
	return d, answered
}
