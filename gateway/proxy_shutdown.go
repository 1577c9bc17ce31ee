package gateway

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/onced/onced/gateway/internal/recording"
	"github.com/onced/onced/gateway/internal/upstream"
)

// streamGrace is how long an unguarded response without a length may go on after
// EndStreams. It may be a download that is about to end.
const streamGrace = 10 * time.Second

// proxyShutdownState lets a proxy that stops end its streams, and know how long to wait for guarded requests.
type proxyShutdownState struct {
	begun context.Context // ends with EndStreams
	begin context.CancelFunc
	due   atomic.Int64 // the latest time at which a guarded request can time out, since epoch
	epoch time.Time
}

func newProxyShutdownState() *proxyShutdownState {
	s := &proxyShutdownState{epoch: time.Now()}
	s.begun, s.begin = context.WithCancel(context.Background())
	return s
}

// EndStreams ends the unguarded streams of Proxy, which would keep http.Server.Shutdown
// waiting for ever. The event stream of a GET ends at once, and any other response without
// a length after 10 s. Guarded requests are not affected.
func (g *Guard) EndStreams() { g.shutdown.begin() }

// Deadline returns until when a stop that began at the given time should wait for the
// guarded requests of Proxy: as long as the rules let a request take. Ask again at that
// time, since a request that was still being uploaded may have been sent meanwhile.
func (g *Guard) Deadline(stop time.Time) time.Time {
	s, rules := g.shutdown, g.rules.Load().rules
	longest := s.epoch.Add(time.Duration(s.due.Load())).Sub(stop)
	for i := range rules {
		if longest = max(longest, rules[i].maxRunDuration()); rules[i].OnDuplicate == Wait {
			longest = max(longest, rules[i].Wait+claimTimeout)
		}
	}
	return stop.Add(longest)
}

// maxRunDuration is the time from a claim until its outcome is recorded, unless the response
// is a stream.
func (r *Rule) maxRunDuration() time.Duration { return r.ConnectWait + r.Timeout + leaseMargin }

// extendDrainDeadline makes Deadline cover a guarded request that is sent now. Its rule may be
// gone when the stop begins.
func (s *proxyShutdownState) extendDrainDeadline(r *Rule) {
	due := int64(time.Since(s.epoch) + r.maxRunDuration())
	for known := s.due.Load(); known < due && !s.due.CompareAndSwap(known, due); {
		known = s.due.Load()
	}
}

// closeStreamOnShutdown lets EndStreams end an unguarded response, if it is a stream.
func (s *proxyShutdownState) closeStreamOnShutdown(res *http.Response) {
	if res.ContentLength >= 0 || res.StatusCode == http.StatusSwitchingProtocols {
		return
	}
	grace := streamGrace
	if recording.IsStreamingContentType(res.Header) && upstream.IsSafeMethod(res.Request.Method) {
		grace = 0 // its client connects again
	}
	ctx, body := res.Request.Context(), res.Body
	forget := context.AfterFunc(s.begun, func() {
		select {
		case <-time.After(grace):
			body.Close() // the read fails, and the proxy aborts the caller's connection
		case <-ctx.Done():
		}
	})
	res.Body = shutdownAwareBody{body, forget}
}

// shutdownAwareBody is the body of a response that closeStreamOnShutdown may close.
type shutdownAwareBody struct {
	io.ReadCloser
	stopWatching func() bool
}

func (s shutdownAwareBody) Close() error {
	s.stopWatching()
	return s.ReadCloser.Close()
}
