package gateway

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// writerForwardingReadDeadline gives readRequestBody the deadlines of a connection.
type writerForwardingReadDeadline struct {
	http.ResponseWriter
	conn net.Conn
}

func (w writerForwardingReadDeadline) SetReadDeadline(t time.Time) error {
	return w.conn.SetReadDeadline(t)
}

func TestUpload_TimesOutOnlyIfStalledOrTooSlow(t *testing.T) {
	for _, c := range []struct {
		parts, size int
		pause       time.Duration
		cutAfter    time.Duration // 0: it arrives
	}{
		{600, 1000, time.Second, 0},
		{10, 50_000, 29 * time.Second, 0},
		{10, 50_000, 31 * time.Second, 30 * time.Second},
		{600, 500, time.Second, 60 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			server, caller := net.Pipe()
			go func() {
				defer caller.Close()
				for range c.parts {
					if _, err := io.WriteString(caller, strings.Repeat("x", c.size)); err != nil {
						return
					}
					time.Sleep(c.pause)
				}
			}()

			began := time.Now()
			in, e := readRequestBody(writerForwardingReadDeadline{conn: server}, httptest.NewRequest("POST", "/", server), 1<<20)
			if took := time.Since(began); c.cutAfter == 0 && (e != nil || len(in.Body) != c.parts*c.size) ||
				c.cutAfter > 0 && (e == nil || e.Code != CodeRequestTimeout || !isRetryable(e) || (took-c.cutAfter).Abs() > time.Second) {
				t.Errorf("upload %+v: error %v after %s, want a retryable timeout at cutAfter, or the whole body if that is 0",
					c, e, took)
			}

			server.Close()
			time.Sleep(c.pause) // the caller notices
		})
	}
}
