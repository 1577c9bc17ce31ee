package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/events"
)

const (
	pingEvery   = 2 * time.Second
	pingSoon    = 50 * time.Millisecond // until this node has caught up and knows the time
	pingTimeout = 500 * time.Millisecond
)

// peerMonitor pings the other nodes every other second. Their wall clocks steer log
// time, the leader's index says whether this node has caught up, and /v1/cluster
// shows the rest.
type peerMonitor struct {
	node  *Node
	began time.Time

	mu    sync.Mutex
	heard map[string]heardPeer
	busy  map[string]bool

	targetAt time.Time // when the leader had Node.target
}

// heardPeer is the latest reply of a node, and when it arrived.
type heardPeer struct {
	pong   *peerpb.Pong
	at     time.Time
	missed bool // the last ping was not answered

	levelSince time.Time // since when it has known its feature level without a break
}

func newPeerMonitor(n *Node) *peerMonitor {
	return &peerMonitor{node: n, began: time.Now(), heard: map[string]heardPeer{}, busy: map[string]bool{}}
}

// run pings until the node closes.
func (p *peerMonitor) run(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	for {
		for _, s := range p.others() {
			if p.begin(string(s.ID)) {
				pings.Add(1)
				go func() {
					defer pings.Done()
					defer p.end(string(s.ID))
					p.ping(ctx, s)
				}()
			}
		}
		every := pingEvery
		if live, _ := p.node.clock.isLive(); !live || !p.node.keepsUp() {
			every = pingSoon
		}
		if beat(ctx, every) {
			return
		}
	}
}

func (p *peerMonitor) begin(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy[id] {
		return false
	}
	p.busy[id] = true
	return true
}

func (p *peerMonitor) end(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busy, id)
}

// servers returns the members in raft's configuration.
func (n *Node) servers() []raft.Server {
	r := n.raft.Load()
	if r == nil {
		return serversOf(n.id.get().Members)
	}
	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// members returns the same as Members.
func (n *Node) members() (all []Member) {
	for _, s := range n.servers() {
		all = append(all, Member{string(s.ID), string(s.Address), s.Suffrage != raft.Voter})
	}
	return all
}

func serversOf(members []Member) (all []raft.Server) {
	for _, m := range members {
		s := raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.Address)}
		if m.Learner {
			s.Suffrage = raft.Nonvoter
		}
		all = append(all, s)
	}
	return all
}

func (p *peerMonitor) others() (o []raft.Server) {
	for _, s := range p.node.servers() {
		if string(s.ID) != p.node.cfg.NodeID {
			o = append(o, s)
		}
	}
	return o
}

// ping pings one node and records its reply.
func (p *peerMonitor) ping(ctx context.Context, s raft.Server) (*peerpb.Pong, bool) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	sent := time.Now()
	resp, err := p.node.net.Call(ctx, string(s.Address), &peerpb.Request{Body: &peerpb.Request_Ping{Ping: &peerpb.Ping{}}})
	pong := resp.GetPong()
	if err != nil || pong == nil || pong.NodeId != string(s.ID) {
		if ctx.Err() == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			p.missed(string(s.ID))
		}
		return nil, false
	}
	n := p.node
	n.net.NoteRun(string(s.Address), pong.Run)
	n.clock.heardWall(pong.NodeId, fsm.Time(pong.WallUs), time.Since(sent))
	p.note(pong, time.Now())
	n.witness.heard(pong.NodeId, n.id.get().Instances[pong.NodeId], pong.AppliedIndex)
	if pong.LogTimeUs > 0 { // it leads, and may decide
		n.clock.heardLeader(fsm.Time(pong.LogTimeUs))
		p.chase(pong.AppliedIndex)
	}
	return pong, true
}

// note records the reply of a node.
func (p *peerMonitor) note(pong *peerpb.Pong, at time.Time) {
	h := heardPeer{pong: pong, at: at, levelSince: at}
	p.mu.Lock()
	last, ok := p.heard[pong.NodeId]
	if ok && last.pong.Level == pong.Level && at.Sub(last.at) < levelBreak {
		h.levelSince = last.levelSince
	}
	p.heard[pong.NodeId] = h
	p.mu.Unlock()
	if last.missed {
		p.node.see(events.NodeBack, pong.NodeId+" responds again")
	}
}

// missed records that a node did not answer.
func (p *peerMonitor) missed(id string) {
	p.mu.Lock()
	h, ok := p.heard[id]
	lost := ok && !h.missed
	if lost {
		h.missed = true
		p.heard[id] = h
	}
	p.mu.Unlock()
	if lost {
		p.node.see(events.NodeLost, id+" does not respond")
	}
}

// last returns the latest reply of a node.
func (p *peerMonitor) last(id string) (heardPeer, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h, ok := p.heard[id]
	return h, ok
}

// answers reports whether a node answered the last ping.
func (p *peerMonitor) answers(id string) bool {
	h, ok := p.last(id)
	return ok && !h.missed
}

// silent names the members that do not answer, in words, or returns "".
func (p *peerMonitor) silent() string {
	var ids []string
	all := 0
	for _, s := range p.node.servers() {
		all++
		if string(s.ID) == p.node.cfg.NodeID {
			continue
		}
		if !p.answers(string(s.ID)) {
			ids = append(ids, string(s.ID))
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d nodes do not respond: %s", len(ids), all, strings.Join(ids, ", "))
}

// pong returns this node's reply to a ping.
func (n *Node) pong() *peerpb.Pong {
	p := &peerpb.Pong{
		NodeId: n.cfg.NodeID, WallUs: int64(fsm.TimeOf(n.cfg.Wall())), Role: n.role(),
		LeaderId: n.Leader(), Version: n.cfg.Version, Run: n.pulse.number(), Level: n.cfg.level,
		Joining: n.id.get().Joining, Room: roomOf(n.space()), CheckpointFormat: n.store.States.CheckpointFormat(),
	}
	n.describeKeys(p)
	p.Warnings = n.warnings.all()
	p.Archive = n.archiver.status()
	n.describeState(p)
	if r := n.raft.Load(); r != nil {
		p.Term, p.LogIndex = r.CurrentTerm(), n.logIndex()
	}
	return p
}

// logIndex returns where this node's log ends. It is 0 only before raft has started.
func (n *Node) logIndex() uint64 {
	if r := n.raft.Load(); r != nil {
		return max(1, r.LastIndex())
	}
	return 0
}

func (n *Node) diskRoom() bool {
	if n.cfg.diskRoom != nil {
		return n.cfg.diskRoom()
	}
	return n.store.HasRoom() && !n.space().Full()
}

func (n *Node) role() string {
	r := n.raft.Load()
	switch {
	case n.isHalted():
		return "halted"
	case r == nil:
		return "starting"
	}
	// Such a node answers, but stores nothing: nobody may count on its vote.
	if !n.diskRoom() {
		return "diskFull"
	}
	switch r.State() {
	case raft.Leader:
		return "leader"
	case raft.Candidate:
		return "candidate"
	case raft.Shutdown:
		return "stopping"
	}
	return "follower"
}
