package txtest

import (
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// postgresProxy stands before PostgreSQL, and holds back the COMMIT of chosen keys. It knows a
// connection's key from the parameters of its statements.
type postgresProxy struct {
	net.Listener
	traps sync.Map // chan *heldCommit, by key
}

var (
	keyPattern    = regexp.MustCompile(`order-\d{6}`)
	commitPattern = regexp.MustCompile(`(?i)commit;?\x00`)
)

// heldCommit is a COMMIT that PostgreSQL has not seen yet.
type heldCommit struct {
	message        []byte
	caller, server net.Conn
	dropResponse   atomic.Bool   // the response does not reach the caller
	responded      chan struct{} // closed when it was lost
	resume         chan struct{}
}

func startPostgresProxy(t *testing.T, server string) *postgresProxy {
	p := &postgresProxy{Listener: must(net.Listen("tcp", "127.0.0.1:0"))}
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
			go p.forwardRequestsAndHoldCommit(&heldCommit{
				caller: caller, server: conn, responded: make(chan struct{}), resume: make(chan struct{}, 1),
			})
		}
	}()
	return p
}

// holdNextCommit holds back the next COMMIT of the key.
func (p *postgresProxy) holdNextCommit(key string) <-chan *heldCommit {
	held := make(chan *heldCommit, 1)
	p.traps.Store(key, held)
	return held
}

// awaitHeldCommit waits for the COMMIT of a call, and fails with the call's response if that comes first.
func awaitHeldCommit(t *testing.T, key string, trap <-chan *heldCommit, pending <-chan workerResponse) *heldCommit {
	t.Helper()
	select {
	case held := <-trap:
		return held
	case got := <-pending:
		t.Fatalf("%s has ended without a COMMIT: %+v", key, got)
	case <-time.After(waitTimeout):
		t.Fatalf("timed out waiting for the COMMIT of %s", key)
	}
	return nil
}

func (p *postgresProxy) forwardRequestsAndHoldCommit(c *heldCommit) {
	defer c.server.Close()
	go c.forwardResponses()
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
				held.(chan *heldCommit) <- c
				<-c.resume
				continue
			}
		}
		_, _ = c.server.Write(buffer[:n])
	}
}

func (c *heldCommit) forwardResponses() {
	defer c.caller.Close()
	defer close(c.responded)
	for buffer := make([]byte, 1<<16); ; {
		n, err := c.server.Read(buffer)
		if err != nil || c.dropResponse.Load() {
			return
		}
		_, _ = c.caller.Write(buffer[:n])
	}
}

// forward lets the COMMIT and its response through.
func (c *heldCommit) forward() {
	_, _ = c.server.Write(c.message)
	c.resume <- struct{}{}
}

// cutConnection ends the connection on both sides.
func (c *heldCommit) cutConnection() {
	c.caller.Close()
	c.server.Close()
	c.resume <- struct{}{}
}

// forwardAndDropResponse sends the COMMIT, of which the caller hears nothing. It waits for the response if asked to.
func (c *heldCommit) forwardAndDropResponse(wait bool) {
	c.dropResponse.Store(true)
	_, _ = c.server.Write(c.message)
	if wait {
		<-c.responded
	}
	c.cutConnection()
}
