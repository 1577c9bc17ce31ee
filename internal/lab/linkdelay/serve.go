package linkdelay

import (
	"net"
	"time"
)

// Serve carries each connection to target, with half a round trip in each direction, until
// the listener is closed.
func Serve(listener net.Listener, target string, roundTrip time.Duration) {
	for {
		near, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			time.Sleep(roundTrip) // the handshake of TCP
			far, err := net.Dial("tcp", target)
			if err != nil {
				near.Close()
				return
			}
			go copyAndClose(near, far, roundTrip/2)
			copyAndClose(far, near, roundTrip/2)
		}()
	}
}

// copyAndClose copies bytes, each a delay after it has arrived. At their end it closes to.
func copyAndClose(to, from net.Conn, delay time.Duration) {
	Copy(to, from, delay)
	to.Close()
}
