package chaos

import (
	"bytes"
	"io"
	"net"
	"sync"
	"time"

	"github.com/onced/onced/internal/lab/linkdelay"
)

// constantDelay returns what the link between two nodes takes in each direction, without any fault.
func (p *proxyNetwork) constantDelay(between nodePair) time.Duration {
	return p.linkDelay + p.links[[2]int{between.from, between.to}].distance
}

// relayWithDelay carries the hello and both directions of a connection, each byte its constantDelay late.
// When one direction has ended and delivered its last byte, both end.
func (p *proxyNetwork) relayWithDelay(caller, called net.Conn, hello []byte, between nodePair) {
	relay := func(dst net.Conn, src io.Reader) {
		linkdelay.Copy(dst, src, p.constantDelay(between))
		caller.Close()
		called.Close()
	}
	requests := &linkReader{p, caller, between.from, between.to}
	responses := &linkReader{p, called, between.to, between.from}

	var done sync.WaitGroup
	done.Go(func() { relay(called, io.MultiReader(bytes.NewReader(hello), requests)) })
	done.Go(func() { relay(caller, responses) })
	done.Wait()
}

// linkReader reads what a link lets through. It puts the faults before the queue of delayed bytes,
// so a cut link holds one read and then blocks its sender, as it does without a delay. Bytes that
// were under way when the cut began still arrive.
type linkReader struct {
	network  *proxyNetwork
	src      io.Reader
	from, to int
}

func (lr *linkReader) Read(b []byte) (int, error) {
	n, err := lr.src.Read(b)
	if n > 0 && !lr.network.awaitLink(lr.from, lr.to, n) {
		return 0, net.ErrClosed
	}
	return n, err
}
