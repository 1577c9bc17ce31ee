package httpapi

import (
	"github.com/onced/onced/fsm"
)

// loadOmittedResponses reads the responses that the decision has left out, as far as they fit into
// bytesLeft. So concurrent batches share one limit. Those that it cannot get stay left out.
func (c *call) loadOmittedResponses(rep *reply, a *batchResponse, bytesLeft int) {
	var lacking []**fsm.Record
	for i := range a.results {
		body := a.results[i].body
		if size := maxEncodedOutcomeSize(body); size > 0 && size <= bytesLeft {
			bytesLeft -= size
			if r := recordInResponseBody(body); (*r).LacksResponse(rep.at) {
				lacking = append(lacking, r)
			}
		}
	}
	if len(lacking) > 0 {
		c.srv.node.ReadAhead(func(m *fsm.Machine) (reads []fsm.ColdRead) {
			for _, r := range lacking {
				reads = append(reads, m.ColdReadsOfRecord((*r).Namespace, (*r).Key)...)
			}
			return reads
		})
		_, _, _ = c.readStateMachine(fsm.ReadOptions{MinIndex: rep.index}, func(m *fsm.Machine, _ fsm.Moment) {
			for _, r := range lacking {
				*r, _ = m.WithResponse(*r)
			}
		})
	}
}

// recordInResponseBody returns a pointer to the record whose outcome a body shows, or nil.
func recordInResponseBody(body any) **fsm.Record {
	switch b := body.(type) {
	case *keyOperationResponse:
		if !b.view.ttlEnded {
			return &b.view.rec
		}
	case *problemResponse:
		if b.record.outcome && b.record.status != statusExpired {
			return &b.record.rec
		}
	}
	return nil
}
