package httpapi

import (
	"context"

	"github.com/onced/onced/fsm"
)

// sparingNode is a Node that can leave large responses out of a decision. They are then
// read once the answer has room for them, so that concurrent batches share one limit.
type sparingNode interface {
	ProposeSparingly(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, error)
}

func (c *call) proposeBatch(ctx context.Context, cmds []*fsm.Command) (*fsm.Decision, error) {
	if n, ok := c.srv.node.(sparingNode); ok {
		return n.ProposeSparingly(ctx, cmds)
	}
	return c.srv.node.Propose(ctx, cmds, 0)
}

// readResponses reads the responses that the decision has left out, as far as they fit
// into room. Those that it cannot get stay left out.
func (c *call) readResponses(rep *reply, a *batchAnswer, room int) {
	var lacking []**fsm.Record
	for i := range a.results {
		body := a.results[i].body
		if size := outcomeSize(body); size > 0 && size <= room {
			room -= size
			if r := shownRecord(body); (*r).LacksResponse(rep.at) {
				lacking = append(lacking, r)
			}
		}
	}
	if len(lacking) > 0 {
		c.readAhead(func(m *fsm.Machine) (reads []fsm.ColdRead) {
			for _, r := range lacking {
				reads = append(reads, m.ColdReadsOfRecord((*r).Namespace, (*r).Key)...)
			}
			return reads
		})
		_, _, _ = c.read(fsm.ReadOptions{MinIndex: rep.index}, func(m *fsm.Machine, _ fsm.Moment) {
			for _, r := range lacking {
				*r, _ = m.WithResponse(*r)
			}
		})
	}
}

// shownRecord returns the place of the record whose outcome a body shows, or nil.
func shownRecord(body any) **fsm.Record {
	switch b := body.(type) {
	case *answer:
		if !b.view.over {
			return &b.view.rec
		}
	case *problem:
		if b.record.outcome && b.record.status != statusExpired {
			return &b.record.rec
		}
	}
	return nil
}
