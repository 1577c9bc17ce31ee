package httpapi

import (
	"fmt"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

type sweepBody struct {
	Limit *uint32 `json:"limit"`
}

// sweepAnswer is what one sweep did.
type sweepAnswer struct {
	Removed int  `json:"removed"`       // records
	Kept    int  `json:"kept,omitzero"` // records that were due, and are now kept for ever
	More    bool `json:"more"`          // more records are due; the next sweep removes them
	formerSweep
}

// serveSweep runs one sweep now, with the same limits as the leader's periodic ones.
func (c *call) serveSweep() *reply {
	var sweep sweepBody
	if err := c.decodeBody(&sweep, true); err != nil {
		return c.refuse(err)
	}
	cmd := &fsm.Command{Op: fsmpb.Op_OP_SWEEP, Limit: fsm.DefaultSweepLimit}
	if sweep.Limit != nil {
		if *sweep.Limit < 1 || *sweep.Limit > fsm.MaxSweep {
			return c.refuse(invalid(fmt.Sprintf("limit must be a whole number from 1 to %d", fsm.MaxSweep)))
		}
		cmd.Limit = *sweep.Limit
	}
	res, rep := c.decideOne(cmd)
	if rep != nil {
		return rep
	}
	rep = res.reply()
	rep.body = &sweepAnswer{res.result.Removed, res.result.Kept, res.result.More, c.formerSweepOf(rep.index, res.result.Removed, res.result.More)}
	return rep
}
