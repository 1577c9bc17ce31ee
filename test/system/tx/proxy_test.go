package txtest

import (
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// proxy stands before PostgreSQL, and holds back the COMMIT of chosen keys. It knows a
// connection's key from the parameters of its statements.
type proxy struct {
	net.Listener
	traps sync.Map // chan *heldCommit, by key
}

var (
	keyPattern    = regexp.MustCompile(`order-\d{6}`)
	commitPattern = regexp.MustCompile(`(?i)commit;?\x00`)
)

// commit is a COMMIT that PostgreSQL has not seen yet.
type commit struct {
	message        []byte
	caller, server net.Conn
	lose           atomic.Bool   // the response does not reach the caller
	responded      chan struct{} // closed when it was lost
	resume         chan struct{}
}

func newProxy(t *testing.T, server string) *proxy {
	p := &proxy{Listener: must(net.Listen("tcp", "127.0.0.1:0"))}
	t.Cleanup(func() { p.Close() })
	go func() {
		for {
			caller, err := p.Accept()
			if err != nil {
				return
			}
			conn, err := net.Dial("tcp", server)
			if err != nil { // a pool may refill while PgBouncer ends
				caller.Close()
				continue
			}
			go p.serve(&commit{caller: caller, server: conn, responded: make(chan struct{}), resume: make(chan struct{}, 1)})
		}
	}()
	return p
}

// trap holds back the next COMMIT of the key.
func (p *proxy) trap(key string) <-chan *commit {
	held := make(chan *commit, 1)
	p.traps.Store(key, held)
	return held
}

// trapped waits for the COMMIT of a call, and fails with the call's response if that comes first.
func trapped(t *testing.T, key string, trap <-chan *commit, told <-chan response) *commit {
	t.Helper()
	select {
	case held := <-trap:
		return held
	case got := <-told:
		t.Fatalf("%s has ended without a COMMIT: %+v", key, got)
	case <-time.After(patience):
		t.Fatalf("timed out waiting for the COMMIT of %s", key)
	}
	return nil
}

func (p *proxy) serve(c *commit) {
	defer c.server.Close()
	go c.respond()
	key := ""
	for buffer := make([]byte, 1<<16); ; {
		n, err := c.caller.Read(buffer)
		if err != nil {
			return
		}
		if found := keyPattern.Find(buffer[:n]); found != nil {
			key = string(found)
		}
		if commitPattern.Match(buffer[:n]) {
			if held, ok := p.traps.LoadAndDelete(key); ok {
				c.message = buffer[:n]
				held.(chan *commit) <- c
				<-c.resume
				continue
			}
		}
		_, _ = c.server.Write(buffer[:n])
	}
}

func (c *commit) respond() {
	defer c.caller.Close()
	defer close(c.responded)
	for buffer := make([]byte, 1<<16); ; {
		n, err := c.server.Read(buffer)
		if err != nil || c.lose.Load() {
			return
		}
		_, _ = c.caller.Write(buffer[:n])
	}
}

// pass lets the COMMIT and its response through.
func (c *commit) pass() {
	_, _ = c.server.Write(c.message)
	c.resume <- struct{}{}
}

// cut ends the connection on both sides.
func (c *commit) cut() {
	c.caller.Close()
	c.server.Close()
	c.resume <- struct{}{}
}

// deliver sends the COMMIT, of which the caller hears nothing. It waits for the response if asked to.
func (c *commit) deliver(wait bool) {
	c.lose.Store(true)
	_, _ = c.server.Write(c.message)
	if wait {
		<-c.responded
	}
	c.cut()
}
