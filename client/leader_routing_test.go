package client_test

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/httpapi"
	"github.com/onced/onced/idem"
)

type nodeWithSettableLeader struct {
	clusterNode
	leader *atomic.Value
}

func (n nodeWithSettableLeader) Leader() string { return n.leader.Load().(string) }

// newClientWithSettableLeader has three nodes that n1 leads. The balancer "sticky" always takes n2, and
// "rotating" alternates between the followers.
func newClientWithSettableLeader(t *testing.T, opts ...client.Option) (*fakeNetwork, *client.Client, *atomic.Value) {
	mc, nw := newClusterAndNetwork()
	leader := new(atomic.Value)
	leader.Store("n1")
	for _, id := range []string{"n1", "n2", "n3"} {
		mc.members = append(mc.members, idem.NodeStatus{ID: id, HTTPAddress: id})
		nw.nodes[id] = httpapi.New(httpapi.Options{Node: nodeWithSettableLeader{clusterNode{mc, id}, leader}})
		nw.nodes[id+".alias"] = nw.nodes[id]
	}
	var turn atomic.Int32
	nw.nodes["sticky"] = nw.nodes["n2"]
	nw.nodes["rotating"] = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		nw.nodes[[]string{"n2", "n3"}[turn.Add(1)%2]].ServeHTTP(rw, r)
	})
	c, err := client.New(append(opts, client.WithTransport(nw))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return nw, c, leader
}

// writeAndCountByHost makes 20 writes in 20 s, and counts the tries at each host.
func writeAndCountByHost(t *testing.T, nw *fakeNetwork, c *client.Client) map[string]int {
	before, tries := len(nw.sentCalls("reserve")), map[string]int{}
	for i := range 20 {
		mustReserve(t, c, nthKey(before+i))
		time.Sleep(time.Second)
	}
	for _, s := range nw.sentCalls("reserve")[before:] {
		tries[s.host]++
	}
	return tries
}

func TestWritesGoToTheLeaderIfItIsDirectlyReachable(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		given  []string
		blind  bool
		leader netFault
		want   string
	}{
		"discovered":             {given: []string{"n2"}, want: "n1"},
		"given":                  {given: []string{"n2", "n3", "n1"}, blind: true, want: "n1"},
		"not given":              {given: []string{"n2", "n3"}, blind: true, want: "n2"},
		"other names":            {given: []string{"n2.alias", "n1.alias"}, want: "n1.alias"},
		"balancer":               {given: []string{"sticky"}, want: "sticky"},
		"balancer first":         {given: []string{"sticky", "n1"}, want: "sticky"},
		"balancer, no discovery": {given: []string{"rotating", "n1"}, blind: true, want: "rotating"},
		"unreachable":            {given: []string{"n2"}, leader: netFault{silent: true}, want: "n2"},
		"far":                    {given: []string{"n2"}, leader: netFault{responseDelay: 30 * ms}, want: "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := []client.Option{client.WithEndpoints(test.given...)}
				if test.blind {
					opts = append(opts, client.WithoutDiscovery())
				}
				nw, c, _ := newClientWithSettableLeader(t, opts...)
				nw.faultFor = func(s sentRequest, _ int) netFault { return map[string]netFault{"n1": test.leader}[s.host] }

				writeAndCountByHost(t, nw, c)
				if got := writeAndCountByHost(t, nw, c); len(got) != 1 || got[test.want] != 20 {
					t.Errorf("writes went to %v, want all 20 at %s", got, test.want)
				}

				if _, err := c.GetNamespace(t.Context()); err != nil || nw.sentCalls("default")[0].host != test.given[0] {
					t.Errorf("a read went to %v, error %v; want the first endpoint, %s",
						hostsOf(nw.sentCalls("default")), err, test.given[0])
				}
			})
		})
	}
}

func TestWritesFollowANewLeaderAndAvoidASilentOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nw, c, leader := newClientWithSettableLeader(t, client.WithEndpoints("n2"))
		var broken atomic.Bool
		nw.faultFor = func(s sentRequest, _ int) netFault {
			return netFault{silent: broken.Load() && s.host == "n3" && s.op == "reserve"}
		}
		writeAndCountByHost(t, nw, c)
		leader.Store("n3")
		if got := writeAndCountByHost(t, nw, c); got["n1"] != 1 || got["n3"] < 10 {
			t.Errorf("after n3 became the leader, writes went to %v, want 1 at n1 and at least 10 at n3", got)
		}
		broken.Store(true)
		if got := writeAndCountByHost(t, nw, c); got["n3"] != 1 || got["n2"] != 20 {
			t.Errorf("while the leader n3 is silent, writes went to %v, want 1 at n3 and 20 at n2", got)
		}
		broken.Store(false)
		writeAndCountByHost(t, nw, c)
		if got := writeAndCountByHost(t, nw, c); got["n3"] != 20 {
			t.Errorf("after the leader n3 came back, writes went to %v, want all 20 at n3", got)
		}
	})
}
