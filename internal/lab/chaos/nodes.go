package chaos

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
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

	"github.com/go-json-experiment/json"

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

	advertise string      // host:port at which the others reach it
	enter     []string    // command prefix that starts it in its network namespace; may be empty
	tls       *pki.Source // see issueCertificates; nil: plaintext
	tlsDir    string      // the folder of its certificates
	args      []string
	joined    string // the settings from its invitation; "": it is one of the first members
	release   string // the program that it runs until its upgrade; "": the one under test

	usualTimeouts bool     // it runs with raft's default timeouts, not the shortest
	output        string   // where its output goes; "": to Log
	flags         []string // further settings

	limit *cgroup.Group // of its processor time; may be nil

	disk      *disk // its own file system; nil: the host's
	lostBytes int   // of the canary, in its last power cut

	procMu sync.Mutex // guards all below
	proc   *localcluster.Process
	fault  func() bool // see setKilledByFaultCheck; nil: none
}

// Nodes is a whole cluster of real processes on this host.
type Nodes struct {
	All     []*Node
	Guest   *Node // a host that is no member and may join; may be nil
	binary  string
	folder  string // made by onced init, and extended by onced node add
	members string // the first members, for --cluster
	http    *http.Client
	rest    time.Duration // after each poll of a node that is not ready
	archive *archiving    // nil: the nodes have none
}

// newNodes returns nodes that are not started. The fabric has set their addresses.
func newNodes(binary, dir string, all []*Node, guest *Node) *Nodes {
	var members []string
	for _, n := range all {
		members = append(members, n.ID+"="+n.advertise)
	}

	c := &Nodes{
		All: all, Guest: guest, binary: binary, folder: filepath.Join(dir, "cluster"),
		members: strings.Join(members, ","), http: freshClient(),
	}
	if all[0].usualTimeouts { // several such clusters share the processors
		c.http.Timeout, c.rest = 10*time.Second, 200*time.Millisecond
	}

	for _, n := range c.machines() {
		if n.Dir == "" {
			n.Dir = filepath.Join(dir, n.ID)
		}
		n.Log = filepath.Join(dir, n.ID+".log")
		n.Clock = filepath.Join(dir, n.ID+".clock")

		n.args = localcluster.Node{ID: n.ID, HTTP: n.HTTP, Peer: n.Peer, Data: n.data()}.Args(
			"--peer-advertise", n.advertise,
			"--snapshot-threshold", "3000", "--drain-delay", "300ms",
			"--bootstrap-token-hash", tokenHash(),
		)
		n.args = append(n.args, n.flags...)
		if !n.usualTimeouts {
			n.args = append(n.args, "--raft-multiplier", "1")
		}
		switch {
		case n.tls != nil:
			n.args = append(n.args, "--tls-dir", n.tlsDir)
			n.trustedBy(c.http)
		case !strings.HasPrefix(n.HTTP, "127."):
			n.args = append(n.args, "--insecure") // safe, because it is in a network of its own
		}
	}
	return c
}

// machines returns the members and the guest.
func (c *Nodes) machines() []*Node {
	if c.Guest == nil {
		return c.All
	}
	return append(slices.Clone(c.All), c.Guest)
}

// any returns a random node for a call. That includes the guest while it is a
// member or joins.
func (c *Nodes) any(rng *rand.Rand) *Node {
	all := c.All
	if c.Guest != nil && c.Guest.running() {
		all = c.machines()
	}
	return all[rng.IntN(len(all))]
}

// freshClient returns a client that opens a new connection for each call.
func freshClient() *http.Client {
	return &http.Client{
		Timeout:   3 * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: usualDialer.DialContext},
	}
}

// data returns the node's data directory.
func (n *Node) data() string { return filepath.Join(n.Dir, "data") }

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
func (c *Nodes) start(n *Node) error {
	n.procMu.Lock()
	defer n.procMu.Unlock()
	if n.proc != nil && n.proc.Running() {
		return fmt.Errorf("%s runs already", n.ID)
	}
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return err
	}

	args := slices.Concat(n.enter, []string{cmp.Or(n.release, c.binary)}, n.args)
	if n.joined == "" {
		args = append(args, "--cluster", c.members)
	} else {
		args = append(args, "--config", n.joined)
	}

	env := []string{"CHAOS_CLOCK_FILE=" + n.Clock, "GOTRACEBACK=all"}
	if c.archive != nil && n.release == "" {
		flags, variables := c.archive.settings(n)
		args, env = append(args, flags...), append(env, variables...)
	}

	p, err := startProcess(cmp.Or(n.output, n.Log), env, args...)
	if err != nil {
		return err
	}
	n.proc, n.fault = p, nil
	if n.limit != nil {
		return n.limit.Add(p.Pid())
	}
	return nil
}

// startProcess runs args, with env added to the environment.
func startProcess(log string, env []string, args ...string) (*localcluster.Process, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	return localcluster.StartLogged(log, cmd)
}

// blame sets a function that says whether a fault, which is already over, has ended
// the node's process. The process may not be gone yet.
func (n *Node) blame(fault func() bool) {
	n.procMu.Lock()
	defer n.procMu.Unlock()
	n.fault = fault
}

// endedByFault reports whether the node has ended because of a fault.
func (n *Node) endedByFault() bool {
	n.procMu.Lock()
	fault := n.fault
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
func (c *Nodes) startAll(ctx context.Context) error {
	for _, n := range c.All {
		if !n.running() {
			if err := c.start(n); err != nil {
				return err
			}
		}
	}
	return c.awaitReady(ctx, 30*time.Second, c.All...)
}

// killAll kills all nodes at once.
func (c *Nodes) killAll() {
	for _, n := range c.machines() {
		n.kill()
	}
	c.http.CloseIdleConnections()
}

// awaitReady waits until nodes are ready. It returns an error if one ends instead.
func (c *Nodes) awaitReady(ctx context.Context, within time.Duration, nodes ...*Node) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for _, n := range nodes {
		err := poll(ctx, func() (bool, error) {
			if n.endedByFault() {
				return false, c.start(n)
			}
			if !n.running() {
				return false, fmt.Errorf("%s ended instead of getting ready: %s", n.ID, n.lastWords())
			}
			_, err := c.get(ctx, n, "/readyz")
			if err != nil {
				return false, pause(ctx, c.rest)
			}
			return true, nil
		})

		if errors.Is(err, context.DeadlineExceeded) {
			_, why := c.get(context.WithoutCancel(ctx), n, "/readyz")
			err = fmt.Errorf("%s is not ready after %v: %v", n.ID, within, why)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkAllRunning returns an error that names each member whose process has ended.
func (c *Nodes) checkAllRunning() error {
	ended := ""
	for _, n := range c.All {
		if p := n.process(); !p.Running() {
			ended = join(ended, fmt.Sprintf("%s has ended (%v)", n.ID, p.Cmd.ProcessState))
		}
	}
	if ended != "" {
		return errors.New(ended)
	}
	return nil
}

// lastWords returns the end of a node's log on one line.
func (n *Node) lastWords() string {
	b, _ := os.ReadFile(n.Log)
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	for i := len(lines) - 1; i >= 0; i-- {
		if strings.HasPrefix(lines[i], "onced: ") {
			return lines[i]
		}
	}
	return lines[len(lines)-1]
}

// get reads a page of a node's API. Any status but 200 is an error.
func (c *Nodes) get(ctx context.Context, n *Node, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.url(path), nil)
	if err != nil {
		return nil, err
	}
	withToken(req)
	res, err := c.http.Do(req)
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

// put sends a PUT request to a node's API.
func (c *Nodes) put(ctx context.Context, n *Node, path, text string) error {
	return c.send(ctx, http.MethodPut, n, path, text)
}

func (c *Nodes) send(ctx context.Context, method string, n *Node, path, text string) error {
	req, err := http.NewRequestWithContext(ctx, method, n.url(path), strings.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	withToken(req)
	res, err := c.http.Do(req)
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
func (c *Nodes) status(ctx context.Context, n *Node) (idem.ClusterStatus, error) {
	var s idem.ClusterStatus
	b, err := c.get(ctx, n, "/v1/cluster")
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	return s, err
}

// leader returns the leader, as named by a node that has a majority, if it serves.
// Otherwise it returns nil.
func (c *Nodes) leader(ctx context.Context) *Node {
	for _, n := range c.All {
		if !n.running() {
			continue
		}
		if c.leads(ctx, n) {
			return n
		}
	}
	return nil
}

// awaitLeader returns the leader, after an election if one is under way.
func (c *Nodes) awaitLeader(ctx context.Context) (n *Node, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoverTime)
	defer cancel()
	if err := poll(ctx, func() (bool, error) { n = c.leader(ctx); return n != nil, nil }); err != nil {
		return nil, fmt.Errorf("nobody leads: %w", err)
	}
	return n, nil
}

// leads reports whether a node says that it leads.
func (c *Nodes) leads(ctx context.Context, n *Node) bool {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, n.url("/healthz"), nil)
	res, err := c.http.Do(req)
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

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// certify makes the nodes' certificates with `onced init`, as users do, and copies
// them to where the nodes read them.
func certify(binary, folder string, all []*Node) error {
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

// trustedBy makes an HTTP client trust the certificates of the node's cluster.
func (n *Node) trustedBy(c *http.Client) {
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
func (c *Nodes) certificateAt(ctx context.Context, address string) (*x509.Certificate, error) {
	raw, err := c.http.Transport.(*http.Transport).DialContext(ctx, "tcp", address)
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
