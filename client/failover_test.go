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
func TestNewMachinesAreDiscovered(t *testing.T) {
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
func TestDiscoveryIsRare(t *testing.T) {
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

// Every call has the token.
func TestTokenIsSent(t *testing.T) {
	t.Parallel()
	_, nw := newClusterAndNetwork()
	c, err := client.New(client.WithTransport(nw), client.WithoutDiscovery(), client.WithEndpoints("https://n1"),
		client.WithToken("secret"), client.WithNamespace("default"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	mustReserve(t, c, key)
	if got := nw.sentCalls("")[0].header.Get("Authorization"); got != "Bearer secret" {
		t.Errorf("the request has the Authorization %q, want \"Bearer secret\"", got)
	}
	if c.Namespace() != "default" {
		t.Errorf("Namespace() = %q, want default", c.Namespace())
	}
}
