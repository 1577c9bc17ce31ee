package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// netnsNetwork is a network of network namespaces: one for a bridge, one for each node, and
// one for the clients. It creates nothing in the namespace of this process. The
// bridge's firewall cuts links and drops packets between nodes, while clients still
// reach all of them. It needs root, iproute2 and nftables.
type netnsNetwork struct {
	prefix string
	nodes  int

	rulesMu sync.Mutex // guards both
	cuts    map[nodePair]bool
	loss    int // dropped packets between nodes, in percent
}

const netnsPrefix = "onced-"

// netnsNetworkCount numbers the networks of this process, which may have several at once.
var netnsNetworkCount atomic.Int64

// newNetnsNetwork creates the namespaces for n nodes, at 10.99.0.1 and up.
func newNetnsNetwork(n int) (*netnsNetwork, error) {
	removeStaleNetns()
	prefix := fmt.Sprintf("%s%d-%d-", netnsPrefix, os.Getpid(), netnsNetworkCount.Add(1))
	nn := &netnsNetwork{prefix: prefix, nodes: n, cuts: map[nodePair]bool{}}
	if err := nn.build(); err != nil {
		return nil, errors.Join(err, nn.Close())
	}
	return nn, nil
}

func (nn *netnsNetwork) build() error {
	sw := nn.prefix + "sw"
	run := func(args ...string) error { return runProgram("ip", args...) }
	err := errors.Join(run("netns", "add", sw))
	for _, args := range [][]string{
		{"link", "set", "lo", "up"}, {"link", "add", "br0", "type", "bridge"}, {"link", "set", "br0", "up"},
	} {
		if err == nil {
			err = run(append([]string{"-n", sw}, args...)...)
		}
	}

	for i := 0; err == nil && i <= nn.nodes; i++ { // the last one is for the clients
		ns, port := nn.namespace(i), nn.bridgePort(i)
		for _, args := range [][]string{
			{"netns", "add", ns},
			{"-n", ns, "link", "set", "lo", "up"},
			{"link", "add", port, "netns", sw, "type", "veth", "peer", "name", "eth0", "netns", ns},
			{"-n", sw, "link", "set", port, "master", "br0", "up"},
			{"-n", ns, "addr", "add", nn.address(i) + "/24", "dev", "eth0"},
			{"-n", ns, "link", "set", "eth0", "up"},
		} {
			if err == nil {
				err = run(args...)
			}
		}
	}
	if err != nil {
		return err
	}

	return nn.runNft("table bridge f {\n counter dropped { }\n chain fw { type filter hook forward priority 0; policy accept; }\n}\n")
}

func (nn *netnsNetwork) namespace(i int) string {
	if i == nn.nodes {
		return nn.prefix + "clients"
	}
	return nn.prefix + "n" + strconv.Itoa(i+1)
}
func (nn *netnsNetwork) bridgePort(i int) string { return "v" + strconv.Itoa(i+1) }
func (nn *netnsNetwork) address(i int) string    { return "10.99.0." + strconv.Itoa(i+1) }

// newNodes returns the nodes in the namespaces.
func (nn *netnsNetwork) newNodes(dir string) []*Node {
	nodes := make([]*Node, nn.nodes)
	for i := range nodes {
		id := "n" + strconv.Itoa(i+1)
		nodes[i] = &Node{
			ID: id, HTTP: nn.address(i) + ":4747", Peer: nn.address(i) + ":4748", advertise: nn.address(i) + ":4748",
			Dir: filepath.Join(dir, id), commandPrefix: []string{"nsenter", "--net=/var/run/netns/" + nn.namespace(i), "--"},
		}
	}
	return nodes
}

func (nn *netnsNetwork) runNft(script string) error {
	cmd := exec.Command("ip", "netns", "exec", nn.prefix+"sw", "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}

// applyRules writes the firewall rules, and keeps the counter.
func (nn *netnsNetwork) applyRules() error {
	var b strings.Builder
	b.WriteString("flush chain bridge f fw\n")
	for p := range nn.cuts {
		fmt.Fprintf(&b, "add rule bridge f fw iifname %q oifname %q counter name dropped drop\n",
			nn.bridgePort(p.from), nn.bridgePort(p.to))
	}
	if nn.loss > 0 {
		var ports []string
		for i := range nn.nodes {
			ports = append(ports, strconv.Quote(nn.bridgePort(i)))
		}
		list := "{ " + strings.Join(ports, ", ") + " }"
		fmt.Fprintf(&b, "add rule bridge f fw iifname %s oifname %s numgen random mod 100 < %d counter name dropped drop\n",
			list, list, nn.loss)
	}
	return nn.runNft(b.String())
}

// Cut implements Network.
func (nn *netnsNetwork) Cut(from, to int) error {
	nn.rulesMu.Lock()
	defer nn.rulesMu.Unlock()
	nn.cuts[nodePair{from, to}] = true
	return nn.applyRules()
}

// SetPacketLoss drops percent of the packets between nodes.
func (nn *netnsNetwork) SetPacketLoss(percent int) error {
	nn.rulesMu.Lock()
	defer nn.rulesMu.Unlock()
	nn.loss = percent
	return nn.applyRules()
}

// SetLinkState turns the whole network of a node, also for clients, down or up.
func (nn *netnsNetwork) SetLinkState(node int, state string) error {
	return runProgram("ip", "-n", nn.prefix+"sw", "link", "set", nn.bridgePort(node), state)
}

// Heal implements Network.
func (nn *netnsNetwork) Heal() error {
	nn.rulesMu.Lock()
	defer nn.rulesMu.Unlock()
	clear(nn.cuts)
	nn.loss = 0
	return nn.applyRules()
}

var packetCountPattern = regexp.MustCompile(`packets (\d+)`)

// BlockedCount implements Network.
func (nn *netnsNetwork) BlockedCount() (int64, string, error) {
	out, err := exec.Command("ip", "netns", "exec", nn.prefix+"sw", "nft", "list", "counter", "bridge", "f", "dropped").Output()
	if err != nil {
		return 0, "", err
	}
	m := packetCountPattern.FindSubmatch(out)
	if m == nil {
		return 0, "", fmt.Errorf("nft: %s", out)
	}
	n, err := strconv.ParseInt(string(m[1]), 10, 64)
	return n, "packets dropped", err
}

// Close implements Network. It removes all namespaces, with their links, bridge and
// rules.
func (nn *netnsNetwork) Close() error {
	var errs error
	for _, ns := range listChaosNetnsNames() {
		if strings.HasPrefix(ns, nn.prefix) {
			errs = errors.Join(errs, runProgram("ip", "netns", "del", ns))
		}
	}
	return errs
}

func listChaosNetnsNames() (names []string) {
	entries, _ := os.ReadDir("/var/run/netns")
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), netnsPrefix) {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	return names
}

// removeStaleNetns removes the namespaces of killed runs.
func removeStaleNetns() {
	for _, ns := range listChaosNetnsNames() {
		pid, _, _ := strings.Cut(strings.TrimPrefix(ns, netnsPrefix), "-")
		if isProcessDead(pid) {
			_ = runProgram("ip", "netns", "del", ns)
		}
	}
}

// dial connects from the clients' namespace.
func (nn *netnsNetwork) dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	inside := nn.runInNamespace(nn.nodes, func() { c, err = defaultDialer.DialContext(ctx, network, address) })
	return c, errors.Join(inside, err)
}

// runInNamespace calls do in the namespace of node i, or in that of the clients, which is
// the last one. A socket belongs to the namespace in which its thread was when it
// was created.
func (nn *netnsNetwork) runInNamespace(i int, do func()) error {
	runtime.LockOSThread()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer own.Close()
	theirs, err := os.Open("/var/run/netns/" + nn.namespace(i))
	if err != nil {
		return err
	}
	defer theirs.Close()
	if err := unix.Setns(int(theirs.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	do()
	if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
		return err // the thread stays locked, and ends with its goroutine
	}
	runtime.UnlockOSThread()
	return nil
}

// useClientNamespace makes an HTTP client dial from the clients' namespace.
func (nn *netnsNetwork) useClientNamespace(c *http.Client) {
	c.Transport.(*http.Transport).DialContext = nn.dial
}
