package server

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/cluster"
)

// neverAcceptingListener accepts nothing, and takes a while to close.
type neverAcceptingListener struct {
	closeDelay time.Duration
	closed     chan struct{}
	once       sync.Once
}

func (l *neverAcceptingListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}
}

func (l *neverAcceptingListener) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *neverAcceptingListener) Close() error {
	time.Sleep(l.closeDelay)
	l.once.Do(func() { close(l.closed) })
	return nil
}

func TestHungShutdownTimesOutWithAHaltError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logger := slog.New(slog.DiscardHandler)
		i, err := Open(t.Context(), Options{
			Cluster: cluster.Config{
				NodeID: "n1", Listener: &neverAcceptingListener{closeDelay: 2 * stopTimeout, closed: make(chan struct{})},
				OnHalt: func(e *cluster.HaltError) { t.Errorf("the node halted: %v", e) },
			},
			RequestTimeout: time.Second, Logger: logger,
			ListenHTTP: func() (net.Listener, error) { return &neverAcceptingListener{closed: make(chan struct{})}, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		err = i.stop(0, nil, logger)
		if halt, ok := errors.AsType[*cluster.HaltError](err); !ok || halt.ExitCode != cluster.ExitStalled {
			t.Errorf("stop with a listener that hangs: error = %v, want a HaltError with ExitStalled", err)
		}
		time.Sleep(2 * stopTimeout) // the node closes
	})
}
