package httpapi

import (
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

type upgradeBody struct {
	Action string  `json:"action"`
	Reason *string `json:"reason"`
	Actor  *string `json:"actor"`
}

// serveUpgrade activates the highest feature level that all nodes support (finish), or
// postpones that until a later call (hold).
func (c *call) serveUpgrade() *reply {
	var body upgradeBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.refuse(err)
	}
	cmd := &fsm.Command{Op: fsmpb.Op_OP_LEVEL, CorrelationId: c.correlation, Credential: c.credential()}
	if body.Reason != nil {
		if cmd.Reason, err = required("reason", body.Reason, idem.CheckReason); err != nil {
			return c.refuse(err)
		}
	}
	if body.Actor != nil {
		if cmd.Actor, err = required("actor", body.Actor, idem.CheckActor); err != nil {
			return c.refuse(err)
		}
	}
	switch body.Action {
	case "hold":
		cmd.Hold = true
	case "finish":
		u := c.clusterStatus().Upgrade
		if u.Possible <= u.Active && u.Detail != "" {
			return c.refuse(&idem.Error{Code: idem.CodeUpgradeNeeded, Detail: u.Detail})
		}
		cmd.Level, cmd.Force = u.Possible, true
	default:
		return c.refuse(invalid("action must be finish or hold"))
	}
	res, rep := c.decideOne(cmd)
	if rep != nil {
		return rep
	}
	if _, _, err := c.read(fsm.ReadOptions{MinIndex: res.index}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return c.refuse(err)
	}
	u := c.clusterStatus().Upgrade
	rep = res.reply()
	rep.body = &u
	return rep
}
