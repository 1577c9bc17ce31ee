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

// bench is a Gate with real sockets, whose pause is an hour until the test changes it.
type bench struct {
	Gate
	t        *testing.T
	listener net.Listener
	pause    atomic.Int64
	library  []byte // the TLS ClientHello of the flooding connections

	log    sync.Mutex
	begun  []string
	ended  []string
	visits map[string]*AdmittedConn
}

func newBench(t *testing.T) *bench {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{t: t, listener: l, library: hello(t, &tls.Config{}), visits: map[string]*AdmittedConn{}}
	b.pause.Store(int64(time.Hour))
	b.Pause, b.AwaitHandshakes = func() time.Duration { return time.Duration(b.pause.Load()) }, func() {}
	t.Cleanup(func() {
		b.Close()
		l.Close()
	})
	return b
}

// caller is the accepted end of a connection, which claims to come from the host 10.0.0.host.
type caller struct {
	*net.TCPConn
	b      *bench
	name   string
	host   byte
	client net.Conn
}

func (c *caller) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, c.host)} }

type entrant struct{ *caller }

func (e entrant) Conn() net.Conn { return e.caller }

func (e entrant) Begin(v *AdmittedConn) {
	e.b.log.Lock()
	defer e.b.log.Unlock()
	e.b.begun, e.b.visits[e.name] = append(e.b.begun, e.name), v
}

func (e entrant) Close() {
	e.TCPConn.Close()
	e.b.log.Lock()
	defer e.b.log.Unlock()
	e.b.ended = append(e.b.ended, e.name)
}

// connect returns when the first bytes have arrived, and the connection has entered the gate.
func (b *bench) connect(name string, host byte, first []byte) *caller {
	b.t.Helper()
	client, err := net.Dial("tcp", b.listener.Addr().String())
	if err != nil {
		b.t.Fatal(err)
	}
	server, err := b.listener.Accept()
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() {
		client.Close()
		server.Close()
	})
	c := &caller{server.(*net.TCPConn), b, name, host, client}
	if first != nil {
		_, _ = client.Write(first)
		raw, _ := c.SyscallConn()
		peekSocket(raw, make([]byte, 1), true)
	}
	b.Enter(entrant{c})
	return c
}

func (b *bench) await(list *[]string, name string) {
	b.t.Helper()
	what := fmt.Sprintf("the gate to admit the connection %q", name)
	if list == &b.ended {
		what = fmt.Sprintf("the gate to close the connection %q", name)
	}
	eventually(b.t, what, func() bool { return slices.Contains(b.copyOf(list), name) })
}

func (b *bench) copyOf(list *[]string) []string {
	b.log.Lock()
	defer b.log.Unlock()
	return slices.Clone(*list)
}

// flood uses up the burst of floodHello's caller kind, and leaves n such connections waiting.
func (b *bench) flood(n int) (waiting []*caller) {
	for i := range maxBurstConns + n {
		c := b.connect(fmt.Sprint("flood", i-maxBurstConns), 1, b.library)
		if i < maxBurstConns {
			b.await(&b.begun, c.name)
			continue
		}
		waiting = append(waiting, c)
	}
	return waiting
}

func (b *bench) wantWaiting(n int) {
	b.t.Helper()
	if got, _ := b.Counts(); got != n {
		b.t.Errorf("%d connections wait, want %d", got, n)
	}
}

func TestAFloodKeepsOnlyItsOwnKindWaiting(t *testing.T) {
	b := newBench(t)
	b.flood(5)
	b.connect("another library", 1, hello(t, &tls.Config{NextProtos: []string{"h2"}}))
	b.await(&b.begun, "another library")
	for i := range 3 * maxBurstConns {
		for name, first := range map[string][]byte{
			"operator": hello(t, &tls.Config{NextProtos: []string{pki.OperatorProtocol}}),
			"outcome":  []byte("POST /v1/namespaces/a/commit HTTP/1.1\r\n"),
		} {
			b.await(&b.begun, b.connect(fmt.Sprint(name, i), 1, first).name)
		}
	}
	b.wantWaiting(5)
}

func TestHostsAlternateAndTheNewestGoesFirst(t *testing.T) {
	b := newBench(t)
	b.flood(1)
	b.connect("quiet0", 2, b.library)
	b.connect("quiet1", 2, b.library)
	b.connect("flood1", 1, b.library)
	b.connect("flood2", 1, b.library)
	b.pause.Store(0)
	b.await(&b.begun, "flood0")
	want := []string{"quiet1", "flood2", "quiet0", "flood1", "flood0"}
	if got := b.copyOf(&b.begun)[maxBurstConns:]; !slices.Equal(got, want) {
		t.Errorf("connections were admitted in the order %v, want %v", got, want)
	}
}

// A kubelet has the same TLS library as a flood from Go programs.
func TestAMonitorDoesNotWait(t *testing.T) {
	b := newBench(t)
	request := func(name string, host byte, paths ...string) {
		b.await(&b.begun, b.connect(name, host, b.library).name)
		b.log.Lock()
		defer b.log.Unlock()
		for _, path := range paths {
			r := httptest.NewRequest("GET", path, nil)
			r.Header.Set("User-Agent", name)
			b.visits[name].RecordRequest(r)
		}
	}
	b.pause.Store(0)
	request("kubelet", 2, "/readyz")
	request("client", 3, "/healthz", "/v1/namespaces/a/reserve")
	request("client again", 3, "/healthz")
	request("onced-go", 4, "/healthz")
	b.pause.Store(int64(time.Hour))
	b.flood(1)
	b.connect("onced-go again", 4, b.library)
	b.connect("client once more", 3, b.library)
	for i := range 3 * maxBurstConns {
		request(fmt.Sprint("probe", i), 2, "/readyz")
	}
	b.wantWaiting(3)
}

func TestACallerThatHasLeftGetsNoHandshake(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells that a connection with unread data is closed")
	}
	b := newBench(t)
	gone := b.flood(2)[1]
	gone.client.Close()
	raw, _ := gone.SyscallConn()
	eventually(t, "the socket to show the disconnect", func() bool { return hangup.IsClosed(raw) })
	b.pause.Store(0)
	b.await(&b.begun, "flood0")
	if _, dropped := b.Counts(); dropped != 1 || !slices.Equal(b.copyOf(&b.ended), []string{gone.name}) {
		t.Errorf("the gate dropped %d connections and closed %v, want only the disconnected %s", dropped, b.copyOf(&b.ended), gone.name)
	}
}

func TestASilentConnectionBeginsWhenItSpeaks(t *testing.T) {
	b := newBench(t)
	slow, mute := b.connect("slow", 1, nil), b.connect("mute", 1, nil)
	b.wantWaiting(2)
	_, _ = slow.client.Write(b.library)
	mute.client.Close()
	b.await(&b.begun, "slow")
	b.await(&b.ended, "mute")
}

func TestAConnectionWaitsOnlySoLong(t *testing.T) {
	b := newBench(t)
	b.Patience = 100 * time.Millisecond
	for i := range maxBurstConns + 1 {
		b.connect(fmt.Sprint(i), 1, b.library)
	}
	b.connect("silent", 1, nil)
	eventually(t, "every connection to be admitted or closed", func() bool { return len(b.copyOf(&b.begun))+len(b.copyOf(&b.ended)) == maxBurstConns+2 })
}

func TestWaitingIsBounded(t *testing.T) {
	b := newBench(t)
	b.flood(3)
	b.connect("silent", 1, nil)
	b.closeConnsOlderThan(time.Now().Add(time.Second))
	b.wantWaiting(0)

	crowd := b.connect("crowd", 1, b.library)
	for range maxWaitingConns {
		b.addConnAndEvictExcess(&waitingConn{PendingConn: entrant{crowd}, at: time.Now()})
	}
	b.wantWaiting(maxWaitingConns)
	b.Close()
	b.connect("late", 1, b.library)
	b.await(&b.ended, "late")
	b.wantWaiting(0)
}

// Otherwise callers with ever new hellos would each get a burst.
func TestKindsAreBounded(t *testing.T) {
	b := newBench(t)
	const firstSuite = 5 + 4 + 2 + 32 + 1 + 32 + 2
	for i := range 4 * maxCallerKinds {
		b.library[firstSuite] = byte(i)
		b.connect(fmt.Sprint(i), 1, b.library)
	}
	eventually(t, "the first connections to be admitted", func() bool { return len(b.copyOf(&b.begun)) >= maxBurstConns })
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queues) > maxCallerKinds+1 {
		t.Errorf("the gate has %d queues, want at most %d", len(b.queues), maxCallerKinds+1)
	}
}
