package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/internal/sleep"
)

const (
	spareDialEvery        = time.Second
	spareDialsAfter       = 2 * time.Second // under one leader
	longestSpareDialPause = time.Minute
)

// spareConnHost is all that a spareConnDialer knows of its node.
type spareConnHost interface {
	// termWithLeader returns the present term, or 0 if no leader is known.
	termWithLeader() uint64
	// votersLackingSpareConn returns the addresses of the other voters that respond, and lack one. A learner needs none.
	votersLackingSpareConn() []string
	openSpareConn(ctx context.Context, addr string) error
}

// spareConnDialer opens a voter's raft connections before an election needs them. Handshakes take processor time,
// which a cluster in trouble needs for its election. So it makes one at a time, and only under a stable leader.
type spareConnDialer struct {
	host spareConnHost

	term     uint64
	ledSince time.Time
	failures map[string]spareDialFailure // by address
}

// spareDialFailure is the last dial of an address, if that has failed.
type spareDialFailure struct {
	at    time.Time
	pause time.Duration
}

func newSpareConnDialer(host spareConnHost) *spareConnDialer {
	return &spareConnDialer{host: host, failures: map[string]spareDialFailure{}}
}

func (d *spareConnDialer) run(ctx context.Context) {
	for !sleep.UntilBoundary(ctx, spareDialEvery) {
		if term := d.host.termWithLeader(); term != d.term {
			d.term, d.ledSince = term, time.Now()
		}
		if d.term == 0 || time.Since(d.ledSince) < spareDialsAfter {
			continue
		}

		for _, addr := range d.host.votersLackingSpareConn() {
			if d.host.termWithLeader() == d.term { // the dial before this one may have taken long
				d.dialUnlessPausing(ctx, addr)
			}
		}
	}
}

func (d *spareConnDialer) dialUnlessPausing(ctx context.Context, addr string) {
	last := d.failures[addr]
	if time.Since(last.at) < last.pause {
		return
	}
	if d.host.openSpareConn(ctx, addr) == nil {
		delete(d.failures, addr)
		return
	}
	d.failures[addr] = spareDialFailure{time.Now(), min(2*max(last.pause, spareDialEvery), longestSpareDialPause)}
}

// nodeAsSpareConnHost implements spareConnHost.
type nodeAsSpareConnHost struct{ node *Node }

func (h nodeAsSpareConnHost) termWithLeader() uint64 {
	r := h.node.raft.Load()
	if _, leader := r.LeaderWithID(); leader == "" {
		return 0
	}
	return r.CurrentTerm()
}

func (h nodeAsSpareConnHost) votersLackingSpareConn() (addresses []string) {
	n := h.node
	servers := n.raftServers()
	if !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == n.ID() && s.Suffrage == raft.Voter }) {
		return nil
	}
	for _, s := range n.otherVoters(servers) {
		if n.peers.isResponding(string(s.ID)) && n.net.LacksSpareConn(string(s.Address)) {
			addresses = append(addresses, string(s.Address))
		}
	}
	return addresses
}

func (h nodeAsSpareConnHost) openSpareConn(ctx context.Context, addr string) error {
	return h.node.net.OpenSpareConn(ctx, addr)
}
