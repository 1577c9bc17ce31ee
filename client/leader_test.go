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

type ledNode struct {
	clusterNode
	leader *atomic.Value
}

func (n ledNode) Leader() string { return n.leader.Load().(string) }

// ledWire has three nodes that n1 leads. The balancer "sticky" always takes n2, and
// "rotating" alternates between the followers.
func ledWire(t *testing.T, opts ...client.Option) (*wire, *client.Client, *atomic.Value) {
	n, w := newWire()
	leader := new(atomic.Value)
	leader.Store("n1")
	for _, id := range []string{"n1", "n2", "n3"} {
		n.members = append(n.members, idem.NodeStatus{ID: id, HTTPAddress: id})
		w.nodes[id] = httpapi.New(httpapi.Options{Node: ledNode{clusterNode{n, id}, leader}})
		w.nodes[id+".alias"] = w.nodes[id]
	}
	var turn atomic.Int32
	w.nodes["sticky"] = w.nodes["n2"]
	w.nodes["rotating"] = http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w.nodes[[]string{"n2", "n3"}[turn.Add(1)%2]].ServeHTTP(rw, r)
	})
	c, err := client.New(append(opts, client.WithTransport(w))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return w, c, leader
}

// writes makes 20 writes in 20 s, and counts the tries at each host.
func writes(t *testing.T, w *wire, c *client.Client) map[string]int {
	before, tries := len(w.calls("reserve")), map[string]int{}
	for i := range 20 {
		mustReserve(t, c, nth(before+i))
		time.Sleep(time.Second)
	}
	for _, s := range w.calls("reserve")[before:] {
		tries[s.host]++
	}
	return tries
}

func TestWhereWritesGo(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		given  []string
		blind  bool
		leader fate
		want   string
	}{
		"discovered":             {given: []string{"n2"}, want: "n1"},
		"given":                  {given: []string{"n2", "n3", "n1"}, blind: true, want: "n1"},
		"not given":              {given: []string{"n2", "n3"}, blind: true, want: "n2"},
		"other names":            {given: []string{"n2.alias", "n1.alias"}, want: "n1.alias"},
		"balancer":               {given: []string{"sticky"}, want: "sticky"},
		"balancer first":         {given: []string{"sticky", "n1"}, want: "sticky"},
		"balancer, no discovery": {given: []string{"rotating", "n1"}, blind: true, want: "rotating"},
		"unreachable":            {given: []string{"n2"}, leader: fate{silent: true}, want: "n2"},
		"far":                    {given: []string{"n2"}, leader: fate{after: 30 * ms}, want: "n2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := []client.Option{client.WithEndpoints(test.given...)}
				if test.blind {
					opts = append(opts, client.WithoutDiscovery())
				}
				w, c, _ := ledWire(t, opts...)
				w.fate = func(s sent, _ int) fate { return map[string]fate{"n1": test.leader}[s.host] }

				writes(t, w, c)
				if got := writes(t, w, c); len(got) != 1 || got[test.want] != 20 {
					t.Errorf("writes went to %v, want all 20 at %s", got, test.want)
				}

				if _, err := c.GetNamespace(t.Context()); err != nil || w.calls("default")[0].host != test.given[0] {
					t.Errorf("a read went to %v, error %v; want the first endpoint, %s",
						hosts(w.calls("default")), err, test.given[0])
				}
			})
		})
	}
}

func TestLeaderMovesAndFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, c, leader := ledWire(t, client.WithEndpoints("n2"))
		var broken atomic.Bool
		w.fate = func(s sent, _ int) fate { return fate{silent: broken.Load() && s.host == "n3" && s.op == "reserve"} }
		writes(t, w, c)
		leader.Store("n3")
		if got := writes(t, w, c); got["n1"] != 1 || got["n3"] < 10 {
			t.Errorf("after n3 became the leader, writes went to %v, want 1 at n1 and at least 10 at n3", got)
		}
		broken.Store(true)
		if got := writes(t, w, c); got["n3"] != 1 || got["n2"] != 20 {
			t.Errorf("while the leader n3 is silent, writes went to %v, want 1 at n3 and 20 at n2", got)
		}
		broken.Store(false)
		writes(t, w, c)
		if got := writes(t, w, c); got["n3"] != 20 {
			t.Errorf("after the leader n3 came back, writes went to %v, want all 20 at n3", got)
		}
	})
}
