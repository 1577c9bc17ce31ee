package handshake

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func newTestCertificate(t *testing.T) *tls.Certificate {
	public, key, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// fragmentingConn sends all that is written in small parts, as a network with a small MTU does.
type fragmentingConn struct{ net.Conn }

func (c fragmentingConn) Write(b []byte) (int, error) {
	for piece := range slices.Chunk(b, 500) {
		if _, err := c.Conn.Write(piece); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// handshakeAndEcho runs a handshake whose server calls compute in its costly part, and echoes one message.
func handshakeAndEcho(ctx context.Context, limiter *Limiter, cert *tls.Certificate, compute func()) error {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		defer far.Close()
		secure, err := limiter.Server(ctx, far, &tls.Config{
			SessionTicketsDisabled: true,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
				compute()
				return cert, nil
			},
		})
		if err == nil {
			_, _ = io.CopyN(secure, secure, 4)
		}
	}()
	secure, err := new(Limiter).Client(context.Background(), fragmentingConn{near}, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return err
	}
	if _, err := secure.Write([]byte("ping")); err != nil {
		return err
	}
	_, err = io.ReadFull(secure, make([]byte, 4))
	return err
}

func TestLimiterCapsConcurrentHandshakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limiter Limiter
		var mu sync.Mutex
		var all sync.WaitGroup
		cert, computing, most := newTestCertificate(t), 0, 0
		count := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			computing += n
			most = max(most, computing)
		}

		for range 3*maxConcurrentHandshakes() + 5 {
			all.Go(func() {
				err := handshakeAndEcho(t.Context(), &limiter, cert, func() {
					count(1)
					time.Sleep(time.Millisecond)
					count(-1)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}

		all.Wait()
		if most != maxConcurrentHandshakes() || limiter.taken != 0 {
			t.Errorf("%d handshakes computed at once, want %d; %d slots are still taken, want 0",
				most, maxConcurrentHandshakes(), limiter.taken)
		}
	})
}

func TestAPeerThatStallsHoldsNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limiter Limiter
		for range maxConcurrentHandshakes() {
			near, far := net.Pipe()
			defer near.Close()
			go limiter.Server(t.Context(), far, &tls.Config{})
			_, _ = near.Write([]byte{0x16, 3, 1, 2, 0, 1}) // the beginning of a hello
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := handshakeAndEcho(ctx, &limiter, newTestCertificate(t), func() {}); err != nil {
			t.Errorf("a handshake failed while other peers stall in theirs: %v", err)
		}
	})
}

func TestLimiterServesNewestFirstAndSkipsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var limiter Limiter
		for range maxConcurrentHandshakes() {
			_ = limiter.acquireSlot(t.Context())
		}
		left, leave := context.WithCancel(t.Context())
		got := make(chan int, 3)
		for i, ctx := range []context.Context{t.Context(), t.Context(), left} {
			go func() {
				if err := limiter.acquireSlot(ctx); !errors.Is(err, context.Canceled) {
					got <- i
				}
			}()
			synctest.Wait()
		}
		leave()
		synctest.Wait()
		for _, want := range []int{1, 0} {
			limiter.releaseSlot()
			if i := <-got; i != want {
				t.Errorf("waiter %d got the slot, want %d, the newest that still waits", i, want)
			}
		}
	})
}
