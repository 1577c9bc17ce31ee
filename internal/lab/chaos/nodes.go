package chaos

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/lab/cgroup"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/internal/pki"
)

// Node is one `onced server` process, with its addresses and files.
type Node struct {
	ID   string
	HTTP string // host:port of its API
	Peer string // host:port on which it listens for other nodes

	Dir   string // its data directory
	Log   string // its log file
	Clock string // moves its wall clock, in builds with the tag chaos

	advertise     string      // host:port at which the others reach it
	commandPrefix []string    // command prefix that starts it in its network namespace; may be empty
	tls           *pki.Source // see issueCertificates; nil: plaintext
	tlsDir        string      // the folder of its certificates
	args          []string
	joinConfig    string // the settings from its invitation; "": it is one of the first members
	releaseBinary string // the program that it runs until its upgrade; "": the one under test

	bootedAt time.Time // when a fault rebooted its machine, in builds with the tag chaos; zero: long ago

	distance time.Duration // what its links take in each direction, on top of Config.LinkDelay

	defaultTimeouts bool     // it runs with raft's default timeouts, not the shortest
	output          string   // where its output goes; "": to Log
	flags           []string // further settings

	cpuGroup *cgroup.Group // of its processor time; may be nil

	disk      *loopDisk // its own file system; nil: the host's
	lostBytes int       // of the canary, in its last power cut

	procMu        sync.Mutex // guards all below
	proc          *localcluster.Process
	killedByFault func() bool // see setKilledByFaultCheck; nil: none
}

// Nodes is a whole cluster of real processes on this host.
type Nodes struct {
	All               []*Node
	Spare             *Node // a host that is no member and may join; may be nil
	binary            string
	clusterDir        string // made by onced init, and extended by onced node add
	members           string // the first members, for --cluster
	http              *http.Client
	readyPollInterval time.Duration // after each poll of a node that is not ready
	feignedRoundTrip  time.Duration // in builds with the tag chaos, the nodes add it to their pings
	archive           *s3Archive    // nil: the nodes have none
}

// newNodes returns nodes that are not started. The network has set their addresses.
func newNodes(binary, dir string, all []*Node, spare *Node) *Nodes {
	var members []string
	for _, n := range all {
		members = append(members, n.ID+"="+n.advertise)
	}

	c := &Nodes{
		All: all, Spare: spare, binary: binary, clusterDir: filepath.Join(dir, "cluster"),
		members: strings.Join(members, ","), http: newNoKeepAliveClient(),
	}
	if all[0].defaultTimeouts { // several such clusters share the processors
		c.http.Timeout, c.readyPollInterval = 10*time.Second, 200*time.Millisecond
	}

	for _, n := range c.allWithSpare() {
		if n.Dir == "" {
			n.Dir = filepath.Join(dir, n.ID)
		}
		n.Log = filepath.Join(dir, n.ID+".log")
		n.Clock = filepath.Join(dir, n.ID+".clock")

		n.args = localcluster.Node{ID: n.ID, HTTP: n.HTTP, Peer: n.Peer, Data: n.dataDir()}.Args(
			"--peer-advertise", n.advertise,
			"--snapshot-threshold", "3000", "--drain-delay", "300ms",
			"--bootstrap", "auto", "--bootstrap-token-hash", apiTokenSHA256(),
		)
		n.args = append(n.args, n.flags...)
		if !n.defaultTimeouts {
			n.args = append(n.args, "--raft-multiplier", "1")
		}
		switch {
		case n.tls != nil:
			n.args = append(n.args, "--tls-dir", n.tlsDir)
			n.addRootCATo(c.http)
		case !strings.HasPrefix(n.HTTP, "127."):
			n.args = append(n.args, "--insecure") // safe, because it is in a network of its own
		}
	}
	return c
}

// allWithSpare returns the members and the spare node.
func (ns *Nodes) allWithSpare() []*Node {
	if ns.Spare == nil {
		return ns.All
	}
	return append(slices.Clone(ns.All), ns.Spare)
}

// randomNode returns a random node for a call. That includes the spare node while it is a
// member or joins.
func (ns *Nodes) randomNode(rng *rand.Rand) *Node {
	all := ns.All
	if ns.Spare != nil && ns.Spare.running() {
		all = ns.allWithSpare()
	}
	return all[rng.IntN(len(all))]
}

// newNoKeepAliveClient returns a client that opens a new connection for each call.
func newNoKeepAliveClient() *http.Client {
	return &http.Client{
		Timeout:   3 * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: defaultDialer.DialContext},
	}
}

// dataDir returns the node's data directory.
func (n *Node) dataDir() string { return filepath.Join(n.Dir, "data") }

func (n *Node) process() *localcluster.Process {
	n.procMu.Lock()
	defer n.procMu.Unlock()
	return n.proc
}

func (n *Node) running() bool {
	p := n.process()
	return p != nil && p.Running()
}

// start starts a node on its present data.
func (ns *Nodes) start(n *Node) error {
	n.procMu.Lock()
	defer n.procMu.Unlock()
	if n.proc != nil && n.proc.Running() {
		return fmt.Errorf("%s runs already", n.ID)
	}
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}

	args := slices.Concat(n.commandPrefix, []string{cmp.Or(n.releaseBinary, ns.binary)}, n.args)
	if n.joinConfig == "" {
		args = append(args, "--cluster", ns.members)
	} else {
		args = append(args, "--config", n.joinConfig)
	}

	env := []string{
		"CHAOS_CLOCK_FILE=" + n.Clock, "CHAOS_UPTIME=" + min(time.Since(n.bootedAt), time.Hour).String(),
		"CHAOS_ROUND_TRIP=" + ns.feignedRoundTrip.String(), "GOTRACEBACK=all",
	}
	if ns.archive != nil && n.releaseBinary == "" {
		flags, variables := ns.archive.nodeFlagsAndEnv(n)
		args, env = append(args, flags...), append(env, variables...)
	}

	p, err := startProcess(cmp.Or(n.output, n.Log), env, args...)
	if err != nil {
		return err
	}
	n.proc, n.killedByFault = p, nil
	if n.cpuGroup != nil {
		return n.cpuGroup.Add(p.Pid())
	}
	return nil
}

// startProcess runs args, with env added to the environment.
func startProcess(log string, env []string, args ...string) (*localcluster.Process, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	return localcluster.StartLogged(log, cmd)
}

// setKilledByFaultCheck sets a function that says whether a fault, which is already over, has ended
// the node's process. The process may not be gone yet.
func (n *Node) setKilledByFaultCheck(fault func() bool) {
	n.procMu.Lock()
	defer n.procMu.Unlock()
	n.killedByFault = fault
}

// endedByFault reports whether the node has ended because of a fault.
func (n *Node) endedByFault() bool {
	n.procMu.Lock()
	fault := n.killedByFault
	n.procMu.Unlock()
	return fault != nil && !n.running() && fault()
}

// kill kills the node with SIGKILL, even if it is stopped.
func (n *Node) kill() {
	if p := n.process(); p != nil {
		p.Kill()
	}
}

// stop shuts a node down gracefully.
func (n *Node) stop(ctx context.Context) error {
	p := n.process()
	if p == nil || !p.Running() {
		return nil
	}
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	code, ended := p.Wait(15 * time.Second)
	switch {
	case !ended:
		p.Kill()
		return fmt.Errorf("%s did not stop within 15 s", n.ID)
	case code != 0:
		return fmt.Errorf("%s stopped with exit code %d", n.ID, code)
	}
	return ctx.Err()
}

// startAll starts all nodes and waits until they are ready.
func (ns *Nodes) startAll(ctx context.Context) error {
	for _, n := range ns.All {
		if !n.running() {
			if err := ns.start(n); err != nil {
				return err
			}
		}
	}
	return ns.awaitReady(ctx, 30*time.Second, ns.All...)
}

// killAll kills all nodes at once.
func (ns *Nodes) killAll() {
	for _, n := range ns.allWithSpare() {
		n.kill()
	}
	ns.http.CloseIdleConnections()
}

// awaitReady waits until nodes are ready. It returns an error if one ends instead.
func (ns *Nodes) awaitReady(ctx context.Context, within time.Duration, nodes ...*Node) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for _, n := range nodes {
		err := poll(ctx, func() (bool, error) {
			if n.endedByFault() {
				return false, ns.start(n)
			}
			if !n.running() {
				return false, fmt.Errorf("%s ended instead of getting ready: %s", n.ID, n.lastLogMessage())
			}
			_, err := ns.httpGet(ctx, n, "/readyz")
			if err != nil {
				return false, sleepCtx(ctx, ns.readyPollInterval)
			}
			return true, nil
		})

		if errors.Is(err, context.DeadlineExceeded) {
			_, why := ns.httpGet(context.WithoutCancel(ctx), n, "/readyz")
			err = fmt.Errorf("%s is not ready after %v: %v", n.ID, within, why)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkAllRunning returns an error that names each member whose process has ended.
func (ns *Nodes) checkAllRunning() error {
	ended := ""
	for _, n := range ns.All {
		if p := n.process(); !p.Running() {
			ended = joinTwoMessages(ended, fmt.Sprintf("%s has ended (%v)", n.ID, p.Cmd.ProcessState))
		}
	}
	if ended != "" {
		return errors.New(ended)
	}
	return nil
}

// lastLogMessage returns the end of a node's log on one line.
func (n *Node) lastLogMessage() string {
	b, _ := os.ReadFile(n.Log)
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	for i := len(lines) - 1; i >= 0; i-- {
		if strings.HasPrefix(lines[i], "onced: ") {
			return lines[i]
		}
	}
	return lines[len(lines)-1]
}

// httpGet reads a page of a node's API. Any status but 200 is an error.
func (ns *Nodes) httpGet(ctx context.Context, n *Node, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.url(path), nil)
	if err != nil {
		return nil, err
	}
	setAPIToken(req)
	res, err := ns.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%d %s", res.StatusCode, b)
	}
	return b, err
}

// httpPut sends a PUT request to a node's API.
func (ns *Nodes) httpPut(ctx context.Context, n *Node, path, text string) error {
	return ns.httpSend(ctx, http.MethodPut, n, path, text)
}

func (ns *Nodes) httpSend(ctx context.Context, method string, n *Node, path, text string) error {
	req, err := http.NewRequestWithContext(ctx, method, n.url(path), strings.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	setAPIToken(req)
	res, err := ns.http.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode > 201 {
		b, _ := io.ReadAll(res.Body)
		return fmt.Errorf("%s %s: %d %s", method, path, res.StatusCode, b)
	}
	return nil
}

// status returns the cluster's status as a node sees it.
func (ns *Nodes) status(ctx context.Context, n *Node) (idem.ClusterStatus, error) {
	var s idem.ClusterStatus
	b, err := ns.httpGet(ctx, n, "/v1/cluster")
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	return s, err
}

// leader returns the leader, as named by a node that has a majority, if it serves.
// Otherwise it returns nil.
func (ns *Nodes) leader(ctx context.Context) *Node {
	for _, n := range ns.All {
		if !n.running() {
			continue
		}
		if ns.leads(ctx, n) {
			return n
		}
	}
	return nil
}

// awaitLeader returns the leader, after an election if one is under way.
func (ns *Nodes) awaitLeader(ctx context.Context) (n *Node, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	if err := poll(ctx, func() (bool, error) { n = ns.leader(ctx); return n != nil, nil }); err != nil {
		return nil, fmt.Errorf("nobody leads: %w", err)
	}
	return n, nil
}

// leads reports whether a node says that it leads.
func (ns *Nodes) leads(ctx context.Context, n *Node) bool {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, n.url("/healthz"), nil)
	res, err := ns.http.Do(req)
	if err != nil {
		return false
	}
	res.Body.Close()
	return res.Header.Get("Onced-Leader") == n.ID
}

// poll calls f until it returns true or an error, or ctx ends.
func poll(ctx context.Context, f func() (bool, error)) error {
	t := time.NewTicker(10 * time.Millisecond)
	defer t.Stop()
	for {
		ok, err := f()
		if ok || err != nil {
			return err
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sleepCtx waits for d, or until ctx ends.
func sleepCtx(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// issueCertificates makes the nodes' certificates with `onced init`, as users do, and copies
// them to where the nodes read them.
func issueCertificates(binary, folder string, all []*Node) error {
	plan := localcluster.NewPlan(folder, 0, 0)
	for _, n := range all {
		plan.Nodes = append(plan.Nodes, localcluster.Node{ID: n.ID, HTTP: n.HTTP})
	}
	if err := plan.Secure(binary); err != nil {
		return err
	}
	for _, n := range all {
		n.tlsDir = filepath.Join(folder+".copied", n.ID)
		if err := n.copyCertificates(folder); err != nil {
			return err
		}
		var err error
		if n.tls, err = pki.Open(pki.Files{
			Cert: filepath.Join(n.tlsDir, "node.crt"),
			CA:   filepath.Join(n.tlsDir, "ca.crt"),
		}, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// copyCertificates copies the node's files in folder over its present ones, as cp
// does.
func (n *Node) copyCertificates(folder string) error {
	if err := os.MkdirAll(n.tlsDir, 0o700); err != nil {
		return err
	}
	for _, name := range []string{"ca.crt", "node.key", "node.crt"} {
		b, err := os.ReadFile(filepath.Join(folder, n.ID, "tls", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(n.tlsDir, name), b, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addRootCATo makes an HTTP client trust the certificates of the node's cluster.
func (n *Node) addRootCATo(c *http.Client) {
	if n.tls != nil {
		c.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: n.tls.Get().Roots}
	}
}

// url returns the URL for a path of the node's API.
func (n *Node) url(path string) string {
	if n.tls != nil {
		return "https://" + n.HTTP + path
	}
	return "http://" + n.HTTP + path
}

// certificateAt returns the certificate that a port shows to its callers.
func (ns *Nodes) certificateAt(ctx context.Context, address string) (*x509.Certificate, error) {
	raw, err := ns.http.Transport.(*http.Transport).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	conn := tls.Client(raw, &tls.Config{InsecureSkipVerify: true})
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return conn.ConnectionState().PeerCertificates[0], nil
}
