//go:build clients

package race

import (
	"encoding/json/v2"
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/nodetest"
)

// proxiedCluster is a cluster of three processes, set up with onced init. Each is behind a
// proxy whose connections the test can close.
type proxiedCluster struct {
	*nodetest.Cluster
	t         *testing.T
	endpoints []string // of the proxies
	proxies   [3]*tcpProxy
}

func startProxiedCluster(t *testing.T) *proxiedCluster {
	c := &proxiedCluster{Cluster: nodetest.StartCluster(t), t: t}
	for i, n := range c.Nodes {
		c.proxies[i] = startTCPProxy(t, n.HTTP)
		c.endpoints = append(c.endpoints, "https://"+c.proxies[i].Addr().String())
	}
	return c
}

// waitForAllNodesAndLeader waits until every node is ready, and returns the position of the leader.
func (c *proxiedCluster) waitForAllNodesAndLeader() (leader int) {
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

// injectFaults kills the leader, closes all connections and pauses a node, repeatedly until
// done is closed. At most one of the three nodes is down at a time.
func (c *proxiedCluster) injectFaults(done <-chan struct{}, onPause func()) (kills, pauses, cuts int) {
	pace := time.NewTicker(1500 * time.Millisecond)
	defer pace.Stop()
	for n := 0; ; n++ {
		select {
		case <-done:
			return kills, pauses, cuts
		case <-pace.C:
		}

		switch n % 4 {
		case 0:
			leader := c.waitForAllNodesAndLeader()
			c.Procs[leader].Kill()
			c.StartNode(leader)
			kills++
		case 1, 3:
			for _, p := range c.proxies {
				p.closeConnections()
			}
			cuts++
		case 2:
			node := c.Procs[(c.waitForAllNodesAndLeader()+n/4%2)%3] // the leader, or another
			node.Signal(syscall.SIGSTOP)
			onPause()
			<-pace.C
			node.Signal(syscall.SIGCONT)
			pauses++
		}
	}
}

// tcpProxy forwards connections to a node until it is closed.
type tcpProxy struct {
	net.Listener
	mu   sync.Mutex // guards open
	open map[net.Conn]bool
}

func startTCPProxy(t *testing.T, to string) *tcpProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	p := &tcpProxy{Listener: l, open: map[net.Conn]bool{}}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go p.forwardConnection(in, to)
		}
	}()
	return p
}

func (p *tcpProxy) forwardConnection(in net.Conn, to string) {
	defer in.Close()
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer out.Close()
	p.mu.Lock()
	p.open[in] = true
	p.mu.Unlock()
	go func() {
		_, _ = io.Copy(out, in)
		out.Close()
	}()
	_, _ = io.Copy(in, out)
	p.mu.Lock()
	delete(p.open, in)
	p.mu.Unlock()
}

// closeConnections closes all connections, in whatever state their calls are.
func (p *tcpProxy) closeConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for in := range p.open {
		in.Close()
	}
}
