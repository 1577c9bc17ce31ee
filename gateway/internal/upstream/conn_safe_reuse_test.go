package upstream

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// net/http closes a connection on which the service has sent too much, and reads no more from it.
// The request that was about to use it must move on to another connection at once.
func TestAWriteDoesNotWaitForTheReaderOfAClosedConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		conn := newSafeReuseConn(near)
		request := conn.assignToRequest(false)
		const closedAfter = time.Millisecond
		time.AfterFunc(closedAfter, func() { conn.Close() })

		began := time.Now()
		_, err := conn.Write([]byte("POST"))
		if took := time.Since(began); !errors.Is(err, errStale) || took != closedAfter {
			t.Errorf("the write ended after %s with %v, want %s and errStale", took, err, closedAfter)
		}
		if conn.wasSentElseCancel(request) {
			t.Error("the request counts as sent")
		}
	})
}
