//go:build clients

package race

import (
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// cluster is a cluster of three processes, set up with onced init. Each is behind a
// proxy whose connections the test can close.
type cluster struct {
	*nodetest.Cluster
	t         *testing.T
	endpoints []string // of the proxies
	doors     [3]*door
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{Cluster: nodetest.StartCluster(t), t: t}
	for i, n := range c.Nodes {
		c.doors[i] = newDoor(t, n.HTTP)
		c.endpoints = append(c.endpoints, "https://"+c.doors[i].Addr().String())
	}
	return c
}

// ready waits until every node is ready, and returns the position of the leader.
func (c *cluster) ready() (leader int) {
	nodetest.Eventually(c.t, "all nodes are ready", func() bool {
		var status idem.ClusterStatus
		for _, endpoint := range c.endpoints {
			req, err := http.NewRequest(http.MethodGet, endpoint+"/v1/cluster", nil)
			if err != nil {
				c.t.Fatal(err)
			}
			req.Header.Set("Authorization", "Bearer "+c.Token)
			res, err := c.Client.Do(req)
			if err != nil {
				return false
			}
			b, err := io.ReadAll(res.Body)
			res.Body.Close()
			if err != nil || json.Unmarshal(b, &status) != nil || status.Quorum.Reachable != 3 {
				return false
			}
		}

		if status.Leader == nil {
			return false
		}
		leader = int((*status.Leader)[1] - '1') // in n1 to n3
		return true
	})
	return leader
}

// faults kills the leader, closes all connections and pauses a node, repeatedly until
// done is closed. At most one of the three nodes is down at a time.
func (c *cluster) faults(over <-chan struct{}) (kills, pauses, cuts int) {
	pace := time.NewTicker(1500 * time.Millisecond)
	defer pace.Stop()
	for n := 0; ; n++ {
		select {
		case <-over:
			return kills, pauses, cuts
		case <-pace.C:
		}

		switch n % 4 {
		case 0:
			leader := c.ready()
			c.Procs[leader].Kill()
			c.Start(leader)
			kills++
		case 1, 3:
			for _, d := range c.doors {
				d.slam()
			}
			cuts++
		case 2:
			node := c.Procs[(c.ready()+n/4%2)%3] // the leader, or another
			node.Signal(syscall.SIGSTOP)
			<-pace.C
			node.Signal(syscall.SIGCONT)
			pauses++
		}
	}
}

// door forwards connections to a node until it is closed.
type door struct {
	net.Listener
	mu   sync.Mutex // guards open
	open map[net.Conn]bool
}

func newDoor(t *testing.T, to string) *door {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	d := &door{Listener: l, open: map[net.Conn]bool{}}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go d.pass(in, to)
		}
	}()
	return d
}

func (d *door) pass(in net.Conn, to string) {
	defer in.Close()
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer out.Close()
	d.mu.Lock()
	d.open[in] = true
	d.mu.Unlock()
	go func() {
		_, _ = io.Copy(out, in)
		out.Close()
	}()
	_, _ = io.Copy(in, out)
	d.mu.Lock()
	delete(d.open, in)
	d.mu.Unlock()
}

// slam closes all connections, in whatever state their calls are.
func (d *door) slam() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for in := range d.open {
		in.Close()
	}
}
