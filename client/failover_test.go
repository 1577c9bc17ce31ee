package client_test

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// startThreeHTTPNodes runs three nodes of one cluster on local ports.
func startThreeHTTPNodes(t *testing.T) (*memoryCluster, []*httptest.Server, *[3]atomic.Int32) {
	t.Helper()
	mc := newMemoryCluster()
	var asked [3]atomic.Int32
	var nodes []*httptest.Server
	for i, id := range []string{"n1", "n2", "n3"} {
		h := mc.nodeHandler(id)
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked[i].Add(1)
			h.ServeHTTP(w, r)
		}))
		t.Cleanup(s.Close)
		nodes = append(nodes, s)
		mc.members = append(mc.members, idem.NodeStatus{ID: id, HTTPAddress: strings.TrimPrefix(s.URL, "http://")})
	}
	return mc, nodes, &asked
}

// One node after the other stops while the client has connections to them. The client
// continues with the remaining nodes, configured or discovered.
func TestFailOverOverRealConnections(t *testing.T) {
	t.Parallel()
	for name, learned := range map[string]bool{"given": false, "learned": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mc, nodes, asked := startThreeHTTPNodes(t)
			opts := []client.Option{client.WithEndpoints(nodes[0].URL)}
			if !learned {
				opts = append(opts, client.WithEndpoints(nodes[1].URL, nodes[2].URL), client.WithoutDiscovery())
			}
			c, err := client.New(opts...)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			mustReserve(t, c, "order-0001")
			if learned {
				// The first response starts discovery. Wait until the members are known.
				nodetest.Eventually(t, "the members were asked for", func() bool { return asked[0].Load() >= 2 })
				nodetest.Eventually(t, "the members are known", func() bool { return len(c.Endpoints()) == 3 })
			}

			for i, key := range []string{"order-0002", "order-0003"} {
				nodes[i].CloseClientConnections()
				nodes[i].Close()
				mustReserve(t, c, key)
				mc.assertStatus(t, key, "pending")
			}
			if asked[2].Load() == 0 {
				t.Error("the client did not fail over to the last node")
			}
		})
	}
}

// All machines are replaced, and the leader changes only with the last one. A client that
// knew the first ones goes on.
func TestDiscoveryFollowsTheReplacementOfAllNodes(t *testing.T) {
	t.Parallel()
	mc, nodes, _ := startThreeHTTPNodes(t)
	all := mc.members
	mc.members = all[:1]
	c, err := client.New(client.WithEndpoints(nodes[0].URL))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	mustReserve(t, c, "order-0001")
	for i := 1; i < 3; i++ {
		mc.mu.Lock()
		mc.members = all[i-1 : i+1]
		mc.mu.Unlock()
		nodetest.Eventually(t, "the client has discovered the new node", func() bool {
			mustReserve(t, c, rand.Text())
			return slices.Contains(c.Endpoints(), nodes[i].URL)
		})
		nodes[i-1].CloseClientConnections()
		nodes[i-1].Close()
	}
	mustReserve(t, c, "order-0002")
	mc.assertStatus(t, "order-0002", "pending")
}

// Discovery asks for the members after the first call and when they have changed, not
// with every call. If it fails, calls still work.
func TestDiscoveryIsNotRepeatedForEveryCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, _ int) netFault {
			if s.op == "cluster" {
				return netFault{status: 500, body: "no"}
			}
			return netFault{}
		}
		c, err := client.New(client.WithTransport(nw), client.WithEndpoints("http://n1"))
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			if _, err := c.Cancel(t.Context(), client.CancelRequest{Key: key, Reason: "late"}); err != nil {
				t.Fatal(err)
			}
		}
		c.Close()
		if n := len(nw.sentCalls("cluster")); n != 1 {
			t.Errorf("the client asked for the members %d times in 20 calls, want once", n)
		}
	})
}

func TestUnreachableDiscoveredAddressesDelayNoCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mc, nw := newClusterAndNetwork()
		mc.members = []idem.NodeStatus{{ID: "n1", HTTPAddress: "http://n1"}, {ID: "n2", HTTPAddress: "http://n2"}, {ID: "n3", HTTPAddress: "http://n3"}}
		nw.nodes["balancer"] = nw.nodes["n1"]
		start := time.Now()
		between := func(s sentRequest, from, to time.Duration) bool {
			return s.at.Sub(start) >= from && s.at.Sub(start) < to
		}
		nw.faultFor = func(s sentRequest, _ int) netFault {
			if s.host == "balancer" {
				return netFault{refused: between(s, time.Minute, time.Minute+300*time.Millisecond) || between(s, time.Hour, 2*time.Hour)}
			}
			return netFault{silent: between(s, 0, time.Hour)}
		}

		c, err := client.New(client.WithTransport(nw), client.WithEndpoints("http://balancer"),
			client.WithBackOff(50*time.Millisecond, 100*time.Millisecond))
		assertNoError(t, err)
		defer c.Close()
		mustReserve(t, c, "order-0001")
		time.Sleep(time.Minute)

		mustReserve(t, c, "order-0002")
		// The outage, and at most one pause after it.
		if took := time.Since(start) - time.Minute; took > 400*time.Millisecond || len(c.Endpoints()) != 4 {
			t.Errorf("reserve in a short outage took %s with the endpoints %v, want at most 400ms with 4 endpoints",
				took, c.Endpoints())
		}
		time.Sleep(time.Hour) // the firewall is gone, and so is the balancer
		mustReserve(t, c, "order-0003")
	})
}

// If a node cannot be reached or responds with 503, the next one is tried at once. The node
// that responded is preferred from then on.
func TestFailOverIsStickyAndImmediate(t *testing.T) {
	t.Parallel()
	for name, f := range map[string]netFault{
		"refused": {refused: true},
		"503":     {status: 503, body: `{"code":"idempotency_unavailable","status":503,"applied":"no","retryAfterMs":1000}`},
		"502":     {status: 502, body: "<html>bad gateway</html>"},
		"lost":    {responseLost: true},
		"404":     {status: 404, body: "nothing here"},
		"portal":  {status: 200, body: "<html>log in first</html>"},
		"moved":   {status: 302, header: http.Header{"Location": {"http://elsewhere/"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mc, nw := newClusterAndNetwork()
				nw.faultFor = func(s sentRequest, _ int) netFault {
					if s.host == "n1" {
						return f
					}
					return netFault{}
				}
				c := newClient(t, nw)

				start := time.Now()
				claim := mustReserve(t, c, key)
				if _, err := c.Commit(t.Context(), client.CommitRequest{Key: key, Token: claim.Token}); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(start); took != 0 {
					t.Errorf("the fail-over took %s, want no pause", took)
				}

				calls := nw.sentCalls("")
				if len(calls) != 3 || calls[0].host != "n1" || calls[1].host != "n2" || calls[2].host != "n2" {
					t.Fatalf("a reserve and a commit went to %v, want [n1 n2 n2]", hostsOf(calls))
				}
				if calls[0].bodyField(t, "attemptId") != calls[1].bodyField(t, "attemptId") {
					t.Error("the second try has another attemptId")
				}
				mc.assertStatus(t, key, "committed")
			})
		})
	}
}

// The next call prefers the node that responded, in whatever order the last call got
// there.
func TestNextCallPrefersTheNodeThatResponded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, nw := newClusterAndNetwork()
		nw.faultFor = func(s sentRequest, nth int) netFault {
			if nth > 3 {
				return netFault{}
			}
			after := map[string]string{"n1": "5", "n2": "1", "n3": "5"}[s.host]
			return netFault{status: 503, body: "busy", header: http.Header{"Retry-After": {after}}}
		}
		c := newClient(t, nw)
		mustReserve(t, c, "order-0001")
		mustReserve(t, c, "order-0002")
		if got := hostsOf(nw.sentCalls(""))[3:]; got[0] != "n2" || got[1] != "n2" {
			t.Errorf("the successful try and the next call went to %v, want [n2 n2]", got)
		}
	})
}
