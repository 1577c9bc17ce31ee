package client_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
)

// clientFleet is a cluster that n1 leads, and many clients that each make one call at a time.
type clientFleet struct {
	t       *testing.T
	nw      *fakeNetwork
	clients []*client.Client
	crowded atomic.Bool // the leader
	keys    atomic.Int64
}

func newClientFleet(t *testing.T, size int, opts ...client.Option) *clientFleet {
	mc, nw := newClusterAndNetwork()
	f := &clientFleet{t: t, nw: nw}
	leader := new(atomic.Value)
	leader.Store("n1")
	for _, id := range []string{"n1", "n2", "n3"} {
		mc.members = append(mc.members, idem.NodeStatus{ID: id, HTTPAddress: id})
		crowded := func() bool { return id == "n1" && f.crowded.Load() }
		nw.nodes[id] = httpapi.New(httpapi.Options{Node: nodeWithSettableLeader{clusterNode{mc, id}, leader}, Crowded: crowded})
	}
	nw.nodes["balancer"] = nw.nodes["n1"]
	for range size {
		c, err := client.New(append(opts, client.WithTransport(nw))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		f.clients = append(f.clients, c)
	}
	return f
}

// writeEachSecondAndCountHosts lets each client make a write in each of n seconds.
// It returns the hosts of the last writes.
func (f *clientFleet) writeEachSecondAndCountHosts(n int) (last []string, counts map[string]int) {
	counts = map[string]int{}
	for second := range n {
		for _, c := range f.clients {
			mustReserve(f.t, c, fmt.Sprint("order-", 10000+f.keys.Add(1)))
			if second == n-1 {
				calls := f.nw.sentCalls("reserve")
				last = append(last, calls[len(calls)-1].host)
				counts[calls[len(calls)-1].host]++
			}
		}
		time.Sleep(time.Second)
	}
	return last, counts
}

func TestClientsMoveFromACrowdedLeaderToFollowersAndStay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newClientFleet(t, 90, client.WithEndpoints("n1"))
		if _, counts := f.writeEachSecondAndCountHosts(3); counts["n1"] != 90 {
			t.Fatalf("while the leader is not crowded, writes go to %v, want all 90 at n1", counts)
		}

		f.crowded.Store(true)
		first, counts := f.writeEachSecondAndCountHosts(3)
		if min(counts["n1"], counts["n2"], counts["n3"]) < 5 { // by chance less than once in a billion runs
			t.Errorf("once the leader is crowded, writes go to %v, want at least 5 at each node", counts)
		}

		chosen, counts := f.writeEachSecondAndCountHosts(20)
		for i := range first {
			if first[i] != "n1" && chosen[i] != first[i] {
				t.Errorf("client %d has moved from %s to %s, want it to stay at its follower", i, first[i], chosen[i])
			}
		}
		if counts["n1"] > 10 {
			t.Errorf("after 20s more of a crowded leader, writes go to %v, want at most 10 at n1", counts)
		}

		f.crowded.Store(false)
		chosen, _ = f.writeEachSecondAndCountHosts(1)
		if now, _ := f.writeEachSecondAndCountHosts(12); fmt.Sprint(now) != fmt.Sprint(chosen) {
			t.Errorf("soon after the crowding the clients have moved from %v to %v, want them to stay", chosen, now)
		}

		time.Sleep(10 * time.Minute)
		if _, counts := f.writeEachSecondAndCountHosts(1); counts["n1"] != 90 {
			t.Errorf("ten minutes after the crowding, writes go to %v, want all 90 back at n1", counts)
		}
	})
}

func TestClientsStayAtACrowdedLeaderWithoutNearFollowers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		given     string
		followers netFault
	}{
		"behind a balancer":     {given: "balancer"},
		"distant followers":     {given: "n1", followers: netFault{responseDelay: 60 * ms}},
		"unreachable followers": {given: "n1", followers: netFault{silent: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newClientFleet(t, 20, client.WithEndpoints(c.given))
				f.nw.faultFor = func(s sentRequest, _ int) netFault {
					return map[string]netFault{"n2": c.followers, "n3": c.followers}[s.host]
				}
				f.crowded.Store(true)
				f.writeEachSecondAndCountHosts(10)
				for _, s := range f.nw.sentCalls("reserve") {
					if s.host != c.given {
						t.Fatalf("a write went to %s, want all at %s although the leader is crowded", s.host, c.given)
					}
				}
			})
		})
	}
}

func TestAClientThatBatchesStaysAtACrowdedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newClientFleet(t, 10, client.WithEndpoints("n1"))
		f.nw.faultFor = func(sentRequest, int) netFault { return netFault{responseDelay: ms} }
		f.crowded.Store(true)
		var callers sync.WaitGroup
		for range f.clients {
			c := newClient(t, f.nw, client.WithBatching())
			for range 16 {
				callers.Go(func() {
					for range 10 {
						mustReserve(t, c, fmt.Sprint("order-", 10000+f.keys.Add(1)))
					}
				})
			}
		}
		callers.Wait()
		if probes := f.nw.sentCalls("healthz"); len(probes) > 0 {
			t.Errorf("clients that batch sent health checks to %v, want them to stay at the crowded leader",
				hostsOf(probes))
		}
	})
}

// Each call takes 2 s of its 3, and the client makes one every 100 ms.
func TestACrowdedNodeGetsOneRequestAtATimeAndNoRetries(t *testing.T) {
	runOverloadTest(t, func(t *testing.T, l *limitedCapacityCluster) {
		h := httpapi.New(httpapi.Options{Node: l, Crowded: func() bool { return true }})
		l.nw.nodes = map[string]http.Handler{"n1": h}
		l.nw.faultFor = func(s sentRequest, _ int) netFault { return netFault{refused: s.host != "n1"} }
		mustReserve(t, l.c, "learns-of-the-crowd")
		l.decisionTime.Store(int64(2 * time.Second))
		countSuccessesOfPacedCalls(8, 100*ms, func(i int) error {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			if _, err := l.c.Reserve(ctx, client.ReserveRequest{Key: nthKey(i)}); err != nil && i == 0 {
				t.Errorf("the first reserve at a crowded node failed although it had enough time: %v", err)
			}
			return nil
		})
		early := slices.DeleteFunc(l.nw.sentCalls(""), func(s sentRequest) bool {
			asksWhoLeads := s.op == "healthz" && s.host != "n1"
			return asksWhoLeads || s.at.Sub(l.nw.sentCalls("")[0].at) > 1900*ms
		})
		if len(early) != 3 {
			t.Errorf("before the crowded node's first response, requests went to %v, want one after the two of the set-up",
				hostsOf(early))
		}
	})
}

func TestClientDoesNotSwitchToACrowdedLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newClientFleet(t, 1, client.WithEndpoints("n2"))
		f.crowded.Store(true)
		f.writeEachSecondAndCountHosts(20)
		for _, s := range f.nw.sentCalls("reserve") {
			if s.host != "n2" {
				t.Fatalf("a write went to %s, want all at n2 while the leader is crowded", s.host)
			}
		}
	})
}
