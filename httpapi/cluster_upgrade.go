package httpapi

import (
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

type featureLevelUpgradeBody struct {
	Action string  `json:"action"`
	Reason *string `json:"reason"`
	Actor  *string `json:"actor"`
}

// finishOrHoldUpgrade activates the highest feature level that all nodes support (finish), or
// postpones that until a later call (hold).
func (c *call) finishOrHoldUpgrade() *reply {
	var body featureLevelUpgradeBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.errorReply(err)
	}

	cmd := &fsm.Command{Op: fsmpb.Op_OP_LEVEL, CorrelationId: c.correlationID, Credential: c.callerCredentialName()}
	if body.Reason != nil {
		if cmd.Reason, err = requireAuditText("reason", body.Reason, idem.CheckReason); err != nil {
			return c.errorReply(err)
		}
	}
	if body.Actor != nil {
		if cmd.Actor, err = requireAuditText("actor", body.Actor, idem.CheckActor); err != nil {
			return c.errorReply(err)
		}
	}

	switch body.Action {
	case "hold":
		cmd.Hold = true
	case "finish":
		u := c.clusterStatus().Upgrade
		if u.Possible <= u.Active && u.Detail != "" {
			return c.errorReply(&idem.Error{Code: idem.CodeUpgradeNeeded, Detail: u.Detail})
		}
		cmd.Level, cmd.Force = u.Possible, true
	default:
		return c.errorReply(invalidRequestError("action must be finish or hold"))
	}

	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	if _, _, err := c.readStateMachine(fsm.ReadOptions{MinIndex: res.index}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return c.errorReply(err)
	}

	u := c.clusterStatus().Upgrade
	rep = res.toReply()
	rep.body = &u
	return rep
}
