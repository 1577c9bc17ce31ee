// Package delay slows down the links and the syncs of a system, and measures by how much.
package delay

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/onced/onced/internal/lab/linkdelay"
	"github.com/onced/onced/internal/localcluster"
	"github.com/onced/onced/tools/bench/table"
)

// samples is how often a delay is measured.
const samples = 51

// MeasureRoundTrip returns the median time of an echo through a link.
func MeasureRoundTrip(ctx context.Context, roundTrip time.Duration) (time.Duration, error) {
	echo, err := net.Listen("tcp", localcluster.Address(0))
	if err != nil {
		return 0, err
	}
	defer echo.Close()
	go echoFirstConnection(echo)

	link, err := net.Listen("tcp", localcluster.Address(0))
	if err != nil {
		return 0, err
	}
	defer link.Close()
	go linkdelay.Serve(link, echo.Addr().String(), roundTrip)

	c, err := net.Dial("tcp", link.Addr().String())
	if err != nil {
		return 0, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	message := make([]byte, 256)
	return medianTime(func() error {
		if _, err := c.Write(message); err != nil {
			return err
		}
		_, err := io.ReadFull(c, message)
		return err
	})
}

func echoFirstConnection(listener net.Listener) {
	if c, err := listener.Accept(); err == nil {
		_, _ = io.Copy(c, c)
		c.Close()
	}
}

func medianTime(do func() error) (time.Duration, error) {
	var took []time.Duration
	for range samples {
		began := time.Now()
		if err := do(); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	return table.Median(took), nil
}
