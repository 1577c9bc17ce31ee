package httpapi

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/idem"
)

// serveClusterStatus responds with the nodes, the leader and the quorum, as this node sees them.
func (c *call) serveClusterStatus() *reply {
	status := c.clusterStatus()
	status.Health = status.Assess()
	return &reply{status: http.StatusOK, outcome: "ok", body: &status}
}

func (c *call) clusterStatus() idem.ClusterStatus {
	ctx := c.newDeadlineContext(0, false)
	defer ctx.cancel()
	status := c.srv.node.Status(ctx)
	status.Lineage = c.srv.lineage()
	if status.Nodes == nil {
		status.Nodes = []idem.NodeStatus{}
	}
	return status
}

const joinTokenLifetime = time.Hour

type addNodeBody struct {
	ID          *string `json:"id"`
	PeerAddress *string `json:"peerAddress"`
	Learner     bool    `json:"learner"`
	TokenHash   *string `json:"tokenHash"`
}

type drainBody struct {
	Undo bool `json:"undo"`
}

type moveLeaderBody struct {
	To string `json:"to"`
}

// addNode invites a new node to join. The join token is in this response and nowhere else.
func (c *call) addNode() *reply {
	var body addNodeBody
	err := c.decodeBody(&body, false)
	if err != nil {
		return c.errorReply(err)
	}

	if body.ID == nil || body.PeerAddress == nil {
		return c.errorReply(invalidRequestError("id and peerAddress are needed, as in n4 and 10.0.0.4:4748"))
	}
	if err := idem.CheckNodeID(*body.ID); err != nil {
		return c.errorReply(err)
	}
	if !isValidPeerAddress(*body.PeerAddress) {
		return c.errorReply(invalidRequestError("peerAddress must be host:port, where the other nodes reach it"))
	}

	token, sum := "", []byte(nil)
	if body.TokenHash == nil {
		token = NewJoinToken()
		sum = fsm.HashSecret(token)
	} else if hash, fault := ParseSecretHash(*body.TokenHash); fault != nil {
		return c.errorReply(invalidRequestError("tokenHash " + fault.Error()))
	} else {
		sum = hash
	}

	_, now, err := c.readStateMachine(fsm.ReadOptions{Strong: true}, func(*fsm.Machine, fsm.Moment) {})
	if err != nil {
		return c.errorReply(err)
	}
	status := c.clusterStatus()
	for _, n := range status.Nodes {
		if n.ID == *body.ID && n.Role != "invited" {
			return c.errorReply(&idem.Error{
				Code:   idem.CodeNodeConflict,
				Detail: "id: " + n.ID + " is a node of the cluster: remove it first, or take another id",
			})
		}
	}

	ends := now.Add(joinTokenLifetime)
	cmd := c.newMembershipCommand(fsmpb.Op_OP_NODE_WISH, *body.ID)
	cmd.Node.PeerAddress, cmd.Wish = *body.PeerAddress, fsmpb.NodeWish_NODE_WISH_VOTER
	if body.Learner {
		cmd.Wish = fsmpb.NodeWish_NODE_WISH_LEARNER
	}
	cmd.Join = &fsmpb.Secret{Sha256: sum, EndsAtUs: int64(ends)}
	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}

	rep = res.toReply()
	rep.status = http.StatusCreated
	rep.body = &idem.Invitation{
		ID:          *body.ID,
		PeerAddress: *body.PeerAddress,
		Learner:     body.Learner,
		JoinToken:   token,
		EndsAt:      formatTimestamp(ends),
	}
	return rep
}

// isValidPeerAddress reports whether others could connect to an address of this form.
func isValidPeerAddress(address string) bool {
	host, text, err := net.SplitHostPort(address)
	port, fault := strconv.ParseUint(text, 10, 16)
	ip := net.ParseIP(host)
	return err == nil && fault == nil && port > 0 && host != "" && !strings.ContainsAny(host, " /") &&
		(ip == nil || !ip.IsUnspecified())
}

// removeNode asks the leader to remove a node. The response does not wait for that: once the node
// is removed, GET /v1/cluster no longer lists it.
func (c *call) removeNode() *reply {
	status := c.clusterStatus()
	if err := checkQuorumWithoutNode(&status, c.nodeID, true); err != nil {
		return c.errorReply(err)
	}
	cmd := c.newMembershipCommand(fsmpb.Op_OP_NODE_WISH, c.nodeID)
	cmd.Wish = fsmpb.NodeWish_NODE_WISH_GONE
	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	rep = res.toReply()
	rep.status = http.StatusAccepted
	return rep
}

// drainNode makes a node hand over leadership and report that it is not ready, until
// that is undone.
func (c *call) drainNode() *reply {
	var body drainBody
	err := c.decodeBody(&body, true)
	if err != nil {
		return c.errorReply(err)
	}
	status := c.clusterStatus()
	if _, err = findNode(&status, c.nodeID); !body.Undo {
		err = checkQuorumWithoutNode(&status, c.nodeID, false)
	}
	if err != nil {
		return c.errorReply(err)
	}
	cmd := c.newMembershipCommand(fsmpb.Op_OP_NODE_DRAIN, c.nodeID)
	cmd.Hold = !body.Undo
	res, rep := c.proposeAdminCommand(cmd)
	if rep != nil {
		return rep
	}
	return res.toReply()
}

// moveLeader hands leadership to another node.
func (c *call) moveLeader() *reply {
	var body moveLeaderBody
	err := c.decodeBody(&body, true)
	if err != nil {
		return c.errorReply(err)
	}

	status := c.clusterStatus()
	if body.To != "" {
		n, err := findNode(&status, body.To)
		switch {
		case err != nil:
		case !n.Voter:
			err = &idem.Error{Code: idem.CodeNodeConflict, Detail: "to: " + body.To + " has no vote, so it cannot lead"}
		case n.Drained:
			err = &idem.Error{
				Code: idem.CodeNodeConflict,
				Detail: "to: " + body.To + " is drained, so it cannot lead: " +
					"undo that first, with onced node drain " + body.To + " --undo",
			}
		}
		if err != nil {
			return c.errorReply(err)
		}
	}

	ctx := c.newDeadlineContext(0, false)
	defer ctx.cancel()
	if fault := c.srv.node.MoveLeader(ctx, c.assumptionsForLeaderToCheck(), body.To); fault != nil {
		return c.errorReply(c.toAPIError(fault))
	}
	return &reply{status: http.StatusOK, outcome: "done"}
}

// serveCanStopNode reports whether a node can be stopped while the cluster keeps accepting writes.
func (c *call) serveCanStopNode() *reply {
	id := c.query["node"]
	if id == "" {
		return c.errorReply(invalidRequestError("query: node is missing: name the one that is to be stopped, as in ?node=n2"))
	}
	status := c.clusterStatus()
	if err := checkQuorumWithoutNode(&status, id, false); err != nil {
		return c.errorReply(err)
	}
	return &reply{status: http.StatusOK, outcome: "ok", body: &status.Quorum}
}

func (c *call) newMembershipCommand(op fsmpb.Op, id string) *fsm.Command {
	return &fsm.Command{Op: op, Node: &fsmpb.Node{Id: id}, CorrelationId: c.correlationID, Credential: c.callerCredentialName()}
}

func findNode(status *idem.ClusterStatus, id string) (*idem.NodeStatus, *idem.Error) {
	ids := make([]string, len(status.Nodes))
	for i := range status.Nodes {
		if status.Nodes[i].ID == id {
			return &status.Nodes[i], nil
		}
		ids[i] = status.Nodes[i].ID
	}
	return nil, &idem.Error{
		Code:   idem.CodeNodeNotFound,
		Detail: "node: there is no " + quoteAndTruncate(id) + "; there are " + strings.Join(ids, ", "),
	}
}

// checkQuorumWithoutNode returns an error if the cluster needs the node id, which is to be stopped or
// removed.
func checkQuorumWithoutNode(status *idem.ClusterStatus, id string, removed bool) *idem.Error {
	lost, err := findNode(status, id)
	if err != nil {
		return err
	}
	why := status.WhyNeeded(lost, removed)
	if why == "" {
		return nil
	}
	if status.Quorum.Reachable < status.Quorum.Needed {
		why += ". " + NoMajority
	}
	return &idem.Error{Code: idem.CodeQuorumAtRisk, Detail: why}
}

// NoMajority ends the detail of quorum_at_risk if the majority is lost already.
const NoMajority = "The cluster has no majority, so its members cannot change"
