package admission

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http/httptest"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/internal/hangup"
	"github.com/onced/onced/internal/pki"
)

// testGate is a Gate with real sockets, whose pause is an hour until the test changes it.
type testGate struct {
	Gate
	t          *testing.T
	listener   net.Listener
	pause      atomic.Int64
	floodHello []byte // the TLS ClientHello of the flooding connections

	recordMu      sync.Mutex
	admittedNames []string
	closedNames   []string
	admittedConns map[string]*AdmittedConn
}

func newTestGate(t *testing.T) *testGate {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &testGate{t: t, listener: l, floodHello: captureClientHello(t, &tls.Config{}), admittedConns: map[string]*AdmittedConn{}}
	g.pause.Store(int64(time.Hour))
	g.Pause, g.AwaitHandshakes = func() time.Duration { return time.Duration(g.pause.Load()) }, func() {}
	t.Cleanup(func() {
		g.Close()
		l.Close()
	})
	return g
}

// connWithFakeRemoteAddr is the accepted end of a connection, which claims to come from the host 10.0.0.host.
type connWithFakeRemoteAddr struct {
	*net.TCPConn
	gate   *testGate
	name   string
	host   byte
	client net.Conn
}

func (c *connWithFakeRemoteAddr) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)}
}

type recordingPendingConn struct{ *connWithFakeRemoteAddr }

func (c recordingPendingConn) Conn() net.Conn { return c.connWithFakeRemoteAddr }

func (c recordingPendingConn) Begin(v *AdmittedConn) {
	c.gate.recordMu.Lock()
	defer c.gate.recordMu.Unlock()
	c.gate.admittedNames, c.gate.admittedConns[c.name] = append(c.gate.admittedNames, c.name), v
}

func (c recordingPendingConn) Close() {
	c.TCPConn.Close()
	c.gate.recordMu.Lock()
	defer c.gate.recordMu.Unlock()
	c.gate.closedNames = append(c.gate.closedNames, c.name)
}

// connectCaller returns when the first bytes have arrived, and the connection has entered the gate.
func (g *testGate) connectCaller(name string, host byte, first []byte) *connWithFakeRemoteAddr {
	g.t.Helper()
	client, err := net.Dial("tcp", g.listener.Addr().String())
	if err != nil {
		g.t.Fatal(err)
	}
	server, err := g.listener.Accept()
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() {
		client.Close()
		server.Close()
	})
	c := &connWithFakeRemoteAddr{server.(*net.TCPConn), g, name, host, client}
	if first != nil {
		_, _ = client.Write(first)
		raw, _ := c.SyscallConn()
		peekSocket(raw, make([]byte, 1), true)
	}
	g.Enter(recordingPendingConn{c})
	return c
}

func (g *testGate) waitUntilConnAdmittedOrClosed(list *[]string, name string) {
	g.t.Helper()
	what := fmt.Sprintf("the gate to admit the connection %q", name)
	if list == &g.closedNames {
		what = fmt.Sprintf("the gate to close the connection %q", name)
	}
	waitFor(g.t, what, func() bool { return slices.Contains(g.copyConnNames(list), name) })
}

func (g *testGate) copyConnNames(list *[]string) []string {
	g.recordMu.Lock()
	defer g.recordMu.Unlock()
	return slices.Clone(*list)
}

// floodWithConns uses up the burst of floodHello's caller kind, and leaves n such connections waiting.
func (g *testGate) floodWithConns(n int) (waiting []*connWithFakeRemoteAddr) {
	for i := range maxBurstConns + n {
		c := g.connectCaller(fmt.Sprint("flood", i-maxBurstConns), 1, g.floodHello)
		if i < maxBurstConns {
			g.waitUntilConnAdmittedOrClosed(&g.admittedNames, c.name)
			continue
		}
		waiting = append(waiting, c)
	}
	return waiting
}

func (g *testGate) assertWaitingConnCount(n int) {
	g.t.Helper()
	if got, _ := g.Counts(); got != n {
		g.t.Errorf("%d connections wait, want %d", got, n)
	}
}

func TestConnectionFloodDelaysOnlyItsOwnCallerKind(t *testing.T) {
	g := newTestGate(t)
	g.floodWithConns(5)
	g.connectCaller("another library", 1, captureClientHello(t, &tls.Config{NextProtos: []string{"h2"}}))
	g.waitUntilConnAdmittedOrClosed(&g.admittedNames, "another library")
	for i := range 3 * maxBurstConns {
		for name, first := range map[string][]byte{
			"operator": captureClientHello(t, &tls.Config{NextProtos: []string{pki.OperatorProtocol}}),
			"outcome":  []byte("POST /v1/namespaces/a/commit HTTP/1.1\r\n"),
		} {
			g.waitUntilConnAdmittedOrClosed(&g.admittedNames, g.connectCaller(fmt.Sprint(name, i), 1, first).name)
		}
	}
	g.assertWaitingConnCount(5)
}

func TestGateAlternatesHostsAndAdmitsTheNewestFirst(t *testing.T) {
	g := newTestGate(t)
	g.floodWithConns(1)
	g.connectCaller("quiet0", 2, g.floodHello)
	g.connectCaller("quiet1", 2, g.floodHello)
	g.connectCaller("flood1", 1, g.floodHello)
	g.connectCaller("flood2", 1, g.floodHello)
	g.pause.Store(0)
	g.waitUntilConnAdmittedOrClosed(&g.admittedNames, "flood0")
	want := []string{"quiet1", "flood2", "quiet0", "flood1", "flood0"}
	if got := g.copyConnNames(&g.admittedNames)[maxBurstConns:]; !slices.Equal(got, want) {
		t.Errorf("connections were admitted in the order %v, want %v", got, want)
	}
}

// A kubelet has the same TLS library as a flood from Go programs.
func TestHealthCheckersSkipTheConnectionQueue(t *testing.T) {
	g := newTestGate(t)
	request := func(name string, host byte, paths ...string) {
		g.waitUntilConnAdmittedOrClosed(&g.admittedNames, g.connectCaller(name, host, g.floodHello).name)
		g.recordMu.Lock()
		defer g.recordMu.Unlock()
		for _, path := range paths {
			r := httptest.NewRequest("GET", path, nil)
			r.Header.Set("User-Agent", name)
			g.admittedConns[name].RecordRequest(r)
		}
	}
	g.pause.Store(0)
	request("kubelet", 2, "/readyz")
	request("client", 3, "/healthz", "/v1/namespaces/a/reserve")
	request("client again", 3, "/healthz")
	request("onced-go", 4, "/healthz")
	g.pause.Store(int64(time.Hour))
	g.floodWithConns(1)
	g.connectCaller("onced-go again", 4, g.floodHello)
	g.connectCaller("client once more", 3, g.floodHello)
	for i := range 3 * maxBurstConns {
		request(fmt.Sprint("probe", i), 2, "/readyz")
	}
	g.assertWaitingConnCount(3)
}

func TestACallerThatHasLeftGetsNoHandshake(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells that a connection with unread data is closed")
	}
	g := newTestGate(t)
	gone := g.floodWithConns(2)[1]
	gone.client.Close()
	raw, _ := gone.SyscallConn()
	waitFor(t, "the socket to show the disconnect", func() bool { return hangup.IsClosed(raw) })
	g.pause.Store(0)
	g.waitUntilConnAdmittedOrClosed(&g.admittedNames, "flood0")
	if _, dropped := g.Counts(); dropped != 1 || !slices.Equal(g.copyConnNames(&g.closedNames), []string{gone.name}) {
		t.Errorf("the gate dropped %d connections and closed %v, want only the disconnected %s",
			dropped, g.copyConnNames(&g.closedNames), gone.name)
	}
}

func TestSilentConnectionIsAdmittedOnceItSendsData(t *testing.T) {
	g := newTestGate(t)
	slow, mute := g.connectCaller("slow", 1, nil), g.connectCaller("mute", 1, nil)
	g.assertWaitingConnCount(2)
	_, _ = slow.client.Write(g.floodHello)
	mute.client.Close()
	g.waitUntilConnAdmittedOrClosed(&g.admittedNames, "slow")
	g.waitUntilConnAdmittedOrClosed(&g.closedNames, "mute")
}

func TestWaitingConnectionsTimeOut(t *testing.T) {
	g := newTestGate(t)
	g.Patience = 100 * time.Millisecond
	for i := range maxBurstConns + 1 {
		g.connectCaller(fmt.Sprint(i), 1, g.floodHello)
	}
	g.connectCaller("silent", 1, nil)
	waitFor(t, "every connection to be admitted or closed", func() bool {
		return len(g.copyConnNames(&g.admittedNames))+len(g.copyConnNames(&g.closedNames)) == maxBurstConns+2
	})
}

func TestWaitingConnectionsAreLimitedInAgeAndNumber(t *testing.T) {
	g := newTestGate(t)
	g.floodWithConns(3)
	g.connectCaller("silent", 1, nil)
	g.closeConnsOlderThan(time.Now().Add(time.Second))
	g.assertWaitingConnCount(0)

	crowd := g.connectCaller("crowd", 1, g.floodHello)
	for range maxWaitingConns {
		g.addConnAndEvictExcess(&waitingConn{PendingConn: recordingPendingConn{crowd}, at: time.Now()})
	}
	g.assertWaitingConnCount(maxWaitingConns)
	g.Close()
	g.connectCaller("late", 1, g.floodHello)
	g.waitUntilConnAdmittedOrClosed(&g.closedNames, "late")
	g.assertWaitingConnCount(0)
}

// Otherwise callers with ever new hellos would each get a burst.
func TestNumberOfCallerKindQueuesIsBounded(t *testing.T) {
	g := newTestGate(t)
	const firstSuite = 5 + 4 + 2 + 32 + 1 + 32 + 2
	for i := range 4 * maxCallerKinds {
		g.floodHello[firstSuite] = byte(i)
		g.connectCaller(fmt.Sprint(i), 1, g.floodHello)
	}
	waitFor(t, "the first connections to be admitted",
		func() bool { return len(g.copyConnNames(&g.admittedNames)) >= maxBurstConns })
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.queues) > maxCallerKinds+1 {
		t.Errorf("the gate has %d queues, want at most %d", len(g.queues), maxCallerKinds+1)
	}
}
