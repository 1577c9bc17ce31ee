package cluster

import (
	"context"
	"fmt"
	"math/rand"
	"sync"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/sleep"
)

// placeNodesAtRandom gives each link its own distance, and each disk its own speed. Or it puts all nodes together.
func (s *simCluster) placeNodesAtRandom(apart bool) {
	s.net.setAllRoundTrips(0)
	for i, x := range s.nodes {
		x.log.syncTime.Store(0)
		if !apart {
			continue
		}
		x.log.syncTime.Store(s.rng.Int63n(int64(4 * time.Millisecond)))
		for _, y := range s.nodes[:i] {
			roundTrip := []time.Duration{2, 10, 20, 40}[s.rng.Intn(4)] * time.Millisecond
			s.net.setRoundTrip(x.id+":1", y.id+":1", roundTrip)
		}
	}
}

// sendLargeEntries now and then sends more at once than one append to a follower takes.
func (s *simCluster) sendLargeEntries(ctx context.Context) {
	rng := rand.New(rand.NewSource(1))
	for round := 0; ctx.Err() == nil; round++ {
		var lists sync.WaitGroup
		for list := range 3 {
			s.mu.Lock()
			n := s.nodes[rng.Intn(len(s.nodes))].node
			s.mu.Unlock()
			if n != nil {
				lists.Go(func() { s.sendLargeEntry(ctx, n, fmt.Sprintf("large-%06d-%d", round, list)) })
			}
		}
		lists.Wait()

		pause := 50*s.pace + time.Duration(rng.Int63n(int64(50*s.pace))) // the disks in memory keep a dozen copies of each
		if s.large == 0 {
			pause = s.pace
		}
		_ = sleep.For(ctx, pause)
	}
}

// sendLargeEntry tries once to claim eight keys, and to commit them in one entry.
func (s *simCluster) sendLargeEntry(ctx context.Context, n *Node, prefix string) {
	var reserves, commits []*fsm.Command
	for i := range 8 {
		reserves = append(reserves, reserveCmd(fmt.Sprint(prefix, "-", i)))
	}
	claims, err := n.Propose(ctx, reserves, 0)
	if err != nil {
		return
	}

	for _, r := range claims.Results {
		if r.Outcome != fsm.OutcomeReserved {
			return
		}
		c := commitCmd(r.Record.Key, r.Record.Token)
		c.Response, c.TtlUs = largeResponse, fsm.Micros(time.Minute)
		commits = append(commits, c)
	}
	if d, err := n.Propose(ctx, commits, 0); err == nil && d.Results[0].Outcome == fsm.OutcomeCommitted {
		s.stores.checkAcknowledged(d.Index)
		s.mu.Lock()
		s.large++
		s.mu.Unlock()
	}
}
