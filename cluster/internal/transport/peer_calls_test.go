package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/lab/nodetest"
)

// numberedFenceRequest returns a request that the test handlers recognise by its number.
func numberedFenceRequest(number int64) *peerpb.Request {
	return &peerpb.Request{Body: &peerpb.Request_Fence{Fence: &peerpb.Fence{BudgetUs: number}}}
}

func numberedResponse(number int64) *peerpb.Response {
	return &peerpb.Response{Body: &peerpb.Response_Decision{Decision: &peerpb.Decision{TimeUs: number}}}
}

func echoFenceNumberHandler(_ context.Context, _ string, req *peerpb.Request) *peerpb.Response {
	return numberedResponse(req.GetFence().GetBudgetUs())
}

func TestPeerCallsShareAConnection(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	var from sync.Map
	all := make(chan struct{})
	var inside atomic.Int32
	nodes[1].net.Serve(func(ctx context.Context, who string, req *peerpb.Request) *peerpb.Response {
		from.Store(who, true)
		if inside.Add(1) == 50 { // only if all are under way at once
			close(all)
		}
		select {
		case <-all:
		case <-ctx.Done():
		}
		return echoFenceNumberHandler(ctx, who, req)
	})

	var wg sync.WaitGroup
	for i := range int64(50) {
		wg.Go(func() {
			resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(i))
			if err != nil || resp.GetDecision().GetTimeUs() != i {
				t.Errorf("concurrent call %d = %v, %v; want the response with its own number", i, resp, err)
			}
		})
	}
	wg.Wait()

	if _, ok := from.Load("n1"); !ok {
		t.Error("the handler did not get the caller's node id n1")
	}
	nodes[1].net.connsMu.Lock()
	defer nodes[1].net.connsMu.Unlock()
	if nodes[1].net.accepted != 1 {
		t.Errorf("50 concurrent calls used %d connections, want 1", nodes[1].net.accepted)
	}
}

func TestPeerRefusesCallsBeforeServeOrWithoutABody(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1))
	if err != nil || resp.GetRefusal().GetReason() != peerpb.Refusal_NOT_READY {
		t.Fatalf("call before Serve = %v, %v; want the refusal NOT_READY", resp, err)
	}
	nodes[1].net.Serve(func(context.Context, string, *peerpb.Request) *peerpb.Response { return nil })
	if resp, err = nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); err != nil ||
		resp.GetUnknown() == nil {
		t.Fatalf("call for which the handler returns nil = %v, %v; want the response Unknown", resp, err)
	}
	if resp, err = nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), &peerpb.Request{}); err != nil ||
		resp.GetRefusal() == nil {
		t.Fatalf("call without a body = %v, %v; want a refusal", resp, err)
	}
}

// The error says so if the request certainly did not reach the handler.
func TestPeerCallThatNeverLeftReturnsErrNotSent(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 3)
	n1 := nodes[0].net
	nodes[1].net.Serve(echoFenceNumberHandler)

	_, err := n1.Call(contextWithTestTimeout(t), nodetest.Address(nodetest.FreePorts(t, 1)), numberedFenceRequest(1))
	if !errors.Is(err, ErrNotSent) {
		t.Errorf("call to a closed port: err = %v, want ErrNotSent", err)
	}

	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err = n1.Call(over, nodes[1].addr(), numberedFenceRequest(1)); !errors.Is(err, ErrNotSent) ||
		!errors.Is(err, context.Canceled) {
		t.Errorf("call with a cancelled context: err = %v, want ErrNotSent and context.Canceled", err)
	}

	nodes[2].cfg.NodeID = ""
	if _, err = nodes[2].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); !errors.Is(err, ErrNotSent) {
		t.Errorf("call whose hello is refused: err = %v, want ErrNotSent", err)
	}

	large := &peerpb.Request{Body: &peerpb.Request_Propose{Propose: &peerpb.Propose{
		Commands: []*fsm.Command{{Response: make([]byte, MaxFrame)}},
	}}}
	if _, err = n1.Call(contextWithTestTimeout(t), nodes[1].addr(), large); !errors.Is(err, ErrNotSent) ||
		!errors.Is(err, errFrameTooLarge) {
		t.Errorf("call above the frame limit: err = %v, want ErrNotSent and errFrameTooLarge", err)
	}
	if resp, err := n1.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); err != nil {
		t.Errorf("valid call after the failed ones = %v, %v; want a response", resp, err)
	}

	n1.Close()
	if _, err = n1.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); !errors.Is(err, ErrNotSent) {
		t.Errorf("call on a closed network: err = %v, want ErrNotSent", err)
	}
}

// B35: if a connection ends after the request was read, the result of all calls on
// it is unknown. The next call dials again.
func TestB35_CallCutAfterSendingFailsAndIsNotResent(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	inside := make(chan struct{}, 2)
	var asked atomic.Int32
	nodes[1].net.Serve(func(ctx context.Context, _ string, req *peerpb.Request) *peerpb.Response {
		if req.GetFence().GetBudgetUs() < 10 {
			asked.Add(1)
			inside <- struct{}{}
			<-ctx.Done() // ends with the connection
		}
		return echoFenceNumberHandler(ctx, "", req)
	})

	errs := make(chan error, 2)
	for i := range int64(2) {
		go func() {
			_, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(i))
			errs <- err
		}()
	}
	nodetest.Receive(t, inside)
	nodetest.Receive(t, inside)

	nodes[1].net.connsMu.Lock()
	for c := range nodes[1].net.conns {
		_ = c.Conn.Close()
	}
	nodes[1].net.connsMu.Unlock()
	for range 2 {
		if err := nodetest.Receive(t, errs); err == nil || errors.Is(err, ErrNotSent) {
			t.Errorf("call whose connection was cut after the request arrived: err = %v, "+
				"want an error other than ErrNotSent", err)
		}
	}

	if resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(10)); err != nil ||
		resp.GetDecision().GetTimeUs() != 10 {
		t.Errorf("call after the connection was cut = %v, %v; want response 10 over a new connection", resp, err)
	}
	if n := asked.Load(); n != 2 {
		t.Errorf("the handler ran %d times for two calls whose connection was cut, want 2: none may be sent again", n)
	}
}

func TestPeerCallEndsWithItsContext(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	inside, release := make(chan struct{}), make(chan struct{})
	nodes[1].net.Serve(func(ctx context.Context, _ string, req *peerpb.Request) *peerpb.Response {
		if req.GetFence().GetBudgetUs() == 1 {
			close(inside)
			nodetest.Receive(t, release)
		}
		return echoFenceNumberHandler(ctx, "", req)
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		nodetest.Receive(t, inside)
		cancel()
	}()
	_, err := nodes[0].net.Call(ctx, nodes[1].addr(), numberedFenceRequest(1))
	if !errors.Is(err, context.Canceled) || errors.Is(err, ErrNotSent) {
		t.Errorf("call cancelled while its handler runs: err = %v, want context.Canceled without ErrNotSent", err)
	}
	close(release) // the late reply is dropped
	for i := int64(2); i < 5; i++ {
		if resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(i)); err != nil ||
			resp.GetDecision().GetTimeUs() != i {
			t.Errorf("call after a cancelled one = %v, %v; want response %d", resp, err, i)
		}
	}
}

// A connection on which nothing arrives any more is replaced.
func TestPeerSilentConnectionIsRetired(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	var arrived atomic.Pointer[time.Time]
	nodes[1].net.Serve(func(ctx context.Context, _ string, req *peerpb.Request) *peerpb.Response {
		if req.GetFence().GetBudgetUs() == 1 {
			arrived.Store(new(time.Now()))
			<-ctx.Done()
		}
		return echoFenceNumberHandler(ctx, "", req)
	})

	// The silence counts from the request, so a dial must not take from the time below.
	if resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(0)); err != nil {
		t.Fatalf("first call = %v, %v; want a response", resp, err)
	}

	var kept bool
	for timeToSend := range nodetest.GrowingTimeouts(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), timeToSend+quietAfter)
		deadline, _ := ctx.Deadline()
		_, err := nodes[0].net.Call(ctx, nodes[1].addr(), numberedFenceRequest(1))
		cancel()
		link := nodes[0].net.connSlotForAddress(nodes[1].addr())
		link.linkMu.Lock()
		kept = link.conn != nil
		link.linkMu.Unlock()
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("call that gets no response: err = %v, want context.DeadlineExceeded", err)
		}
		if at := arrived.Swap(nil); !kept || at != nil && deadline.Sub(*at) > quietAfter {
			break
		}
	}
	if kept {
		t.Error("a connection that has gone silent is still used for calls, want it retired")
	}

	nodetest.Eventually(t, "the connection, which nobody uses, is closed", func() bool {
		nodes[0].net.connsMu.Lock()
		defer nodes[0].net.connsMu.Unlock()
		return len(nodes[0].net.conns) == 0
	})
	if resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(2)); err != nil {
		t.Errorf("call after the silent connection was retired = %v, %v; want a response", resp, err)
	}
}

// If the shared connection ends before the request is sent, the call still
// succeeds.
func TestPeerCallRedialsIfConnectionEndsBeforeSending(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	nodes[1].net.Serve(echoFenceNumberHandler)

	near, far := net.Pipe()
	defer far.Close()
	tracked, err := nodes[0].net.trackConn(near, false)
	if err != nil {
		t.Fatal(err)
	}
	link := nodes[0].net.connSlotForAddress(nodes[1].addr())
	stuck := &outboundPeerConn{ // nobody writes the frames that it takes
		link: link, conn: tracked, out: make(chan []byte), born: time.Now(),
		gone: make(chan struct{}), pending: map[uint64]chan *peerpb.Response{},
	}
	link.conn = stuck

	done := make(chan error, 1)
	go func() {
		resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(5))
		if err == nil && resp.GetDecision().GetTimeUs() != 5 {
			err = fmt.Errorf("response = %v, want number 5", resp)
		}
		done <- err
	}()
	nodetest.Eventually(t, "the call is pending on the stuck connection", func() bool {
		stuck.pendingMu.Lock()
		defer stuck.pendingMu.Unlock()
		return len(stuck.pending) == 1
	})

	stuck.closeWithError(io.EOF)
	if err := nodetest.Receive(t, done); err != nil {
		t.Error(err)
	}
}

func TestPeerCallsReachARestartedNode(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	nodes[1].net.Serve(echoFenceNumberHandler)
	for round := range int64(5) {
		nodetest.Eventually(t, "a call reaches the restarted node", func() bool {
			resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(round))
			return err == nil && resp.GetDecision().GetTimeUs() == round
		})
		nodes[1].net.Close()
		nodetest.Eventually(t, "the port of the closed node can be bound again", func() bool {
			l, err := net.Listen("tcp", nodes[1].addr())
			nodes[1].cfg.Listener = l
			return err == nil
		})
		nodes[1].openNetwork()
		nodes[1].net.Serve(echoFenceNumberHandler)
	}
	nodes[1].net.Close()
}

func TestPeerRefusesCallsWhenOverloaded(t *testing.T) {
	t.Parallel()
	nodes := newTestNodes(t, 2)
	release := make(chan struct{})
	nodes[1].net.served = make(chan struct{}, 2)
	inside := make(chan struct{}, 2)
	nodes[1].net.Serve(func(ctx context.Context, who string, req *peerpb.Request) *peerpb.Response {
		inside <- struct{}{}
		nodetest.Receive(t, release)
		return echoFenceNumberHandler(ctx, who, req)
	})
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			if _, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1)); err != nil {
				t.Error(err)
			}
		})
		nodetest.Receive(t, inside)
	}
	resp, err := nodes[0].net.Call(contextWithTestTimeout(t), nodes[1].addr(), numberedFenceRequest(1))
	if err != nil || resp.GetRefusal().GetReason() != peerpb.Refusal_OVERLOADED {
		t.Errorf("third call while both handler slots are busy = %v, %v; want the refusal OVERLOADED", resp, err)
	}
	close(release)
	wg.Wait()
}
