package transport

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/internal/replication"
)

var errHandshakeUnderWay = errors.New("the handshake of an earlier request has not ended yet")

// RequestVote implements raft.Transport.
func (t raftTransport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	return t.requestAfterHandshake(target, func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t raftTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return t.requestAfterHandshake(target, func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
}

// requestAfterHandshake makes a candidate's request once no raft handshake with target is under way,
// and gives up after an election timeout. raft does not wait for the requests of one round before it starts
// the next. If each dialled, nodes that are short of processor time would share it among so many handshakes
// that none ends in time. A request that finds a spare connection dials none, and need not wait.
func (t raftTransport) requestAfterHandshake(target raft.ServerAddress, request func() error) error {
	if ended := t.n.raftHandshakes.underWay(string(target)); ended != nil && t.n.spares.count(string(target)) == 0 {
		select {
		case <-ended:
		case <-time.After(t.n.cfg.ElectionTimeout):
			return &replication.UnreachableError{Err: errHandshakeUnderWay}
		}
	}
	return retryOnBrokenConn(request)
}

// latestHandshakes knows when the latest handshake with each address ends. One begins when TCP has
// connected: a dial into a cut link costs nothing, and must delay no vote once the link is back.
// The zero value is ready for use.
type latestHandshakes struct {
	mu    sync.Mutex
	ended map[string]<-chan struct{}
}

func (h *latestHandshakes) begin(addr string, ended <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended == nil {
		h.ended = map[string]<-chan struct{}{}
	}
	h.ended[addr] = ended
}

// underWay returns a channel that is closed when the latest handshake with addr ends, or nil if it has ended.
func (h *latestHandshakes) underWay(addr string) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.ended[addr]:
		return nil
	default:
		return h.ended[addr]
	}
}
