package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

type activateKeyBody struct {
	Key    string  `json:"key"` // its id
	Force  bool    `json:"force"`
	Reason *string `json:"reason"`
	Actor  *string `json:"actor"`
}

func (b *activateKeyBody) fillCommand(cmd *fsm.Command) (err *idem.Error) {
	id, fault := encryption.ParseID(b.Key)
	if fault != nil {
		return invalidRequestError("key " + fault.Error())
	}
	cmd.EncryptionKey, cmd.Force = uint64(id), b.Force
	if b.Reason != nil {
		cmd.Reason, err = requireAuditText("reason", b.Reason, idem.CheckReason)
	}
	if b.Actor != nil && err == nil {
		cmd.Actor, err = requireAuditText("actor", b.Actor, idem.CheckActor)
	}
	return err
}

// activateEncryptionKey makes a key current. That turns encryption on, or rotates.
func (c *call) activateEncryptionKey() *reply {
	var body activateKeyBody
	if err := c.decodeBody(&body, false); err != nil {
		return c.errorReply(err)
	}

	cmd := &fsm.Command{Op: fsmpb.Op_OP_ENCRYPTION_KEY, CorrelationId: c.correlationID, Credential: c.callerCredentialName()}
	if err := body.fillCommand(cmd); err != nil {
		return c.errorReply(err)
	}

	var current uint64
	if _, _, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, func(m *fsm.Machine, _ fsm.Moment) {
		current = m.CurrentEncryptionKey()
	}); err != nil {
		return c.errorReply(err)
	}
	status := c.clusterStatus()
	if err := checkNodesHaveEncryptionKey(&status, cmd); err != nil && cmd.EncryptionKey != current { // a repeat is never refused
		return c.errorReply(err)
	}

	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	if _, _, err := c.readStateMachine(fsm.ReadOptions{MinIndex: res.index}, func(*fsm.Machine, fsm.Moment) {}); err != nil {
		return c.errorReply(&idem.Error{
			Code:   idem.CodeUnavailable,
			Detail: "the key is current, but this node has not applied that yet: send the call again",
		})
	}

	rep = res.toReply()
	rep.body = c.clusterStatus().Encryption
	return rep
}

// checkNodesHaveEncryptionKey returns an error unless every member has the key of cmd in its key
// file. With force, a majority of the voters is enough.
func checkNodesHaveEncryptionKey(status *idem.ClusterStatus, cmd *fsm.Command) *idem.Error {
	if u := status.Upgrade; u.Active < fsm.EncryptionLevel {
		return &idem.Error{
			Code: idem.CodeUpgradeNeeded, Applied: idem.AppliedNo,
			Detail: fmt.Sprintf("encryption needs feature level %d, and the cluster is at %d: %s",
				fsm.EncryptionLevel, u.Active, cmp.Or(u.Detail, "see onced upgrade status")),
		}
	}

	id := encryption.ID(cmd.EncryptionKey).String()
	var without []string
	voters := 0 // that have it
	for _, n := range status.Nodes {
		has := slices.Contains(n.EncryptionKeys.List(), id)
		switch {
		case has && n.Voter:
			voters++
		case has, n.Role == "invited":
		case n.Role == "unreachable":
			without = append(without, n.ID+" does not respond")
		default:
			without = append(without, "it is not in the key file of "+n.ID)
		}
	}

	majority := voters >= status.Quorum.Needed
	if majority && (cmd.Force || len(without) == 0) {
		return nil
	}

	detail := "not every node has shown that it has the key " + id + ": " + strings.Join(without, ", ")
	switch {
	case majority:
		detail += ". Give it to every node. Or use force: nodes without it then grant no claims"
	case cmd.Force:
		detail += fmt.Sprintf(". Even with force, %d voters must have it", status.Quorum.Needed)
	}
	return &idem.Error{Code: idem.CodeNodeConflict, Detail: detail}
}
