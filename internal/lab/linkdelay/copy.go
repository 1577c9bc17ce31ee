// Package linkdelay puts distance into a connection, for fault runs and benchmarks.
package linkdelay

import (
	"io"
	"slices"
	"time"
)

// Copy copies bytes, each a delay after it has arrived, until from ends. Later bytes do not wait for
// earlier ones to get through, so the link is as wide as without the delay. If a write fails, the rest is
// read and dropped: the other direction of the connection then ends too, and closes from.
func Copy(to io.Writer, from io.Reader, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 4096)
	go func() {
		defer close(packets)
		buffer := make([]byte, 32<<10)
		for {
			n, err := from.Read(buffer)
			packets <- packet{slices.Clone(buffer[:n]), time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()

	timer := newPreciseTimer()
	defer timer.close()
	for p := range packets {
		timer.sleep(time.Until(p.due))
		time.Sleep(time.Until(p.due)) // for a system without such a timer, and for virtual time
		if len(p.data) > 0 {
			_, _ = to.Write(p.data)
		}
	}
}
