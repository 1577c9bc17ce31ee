package linkdelay

import (
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type writerFunc func([]byte) (int, error)

func (wf writerFunc) Write(b []byte) (int, error) { return wf(b) }

// sendLetters returns a reader that gets a, b, c and so on, each after its pause, and then ends.
func sendLetters(pauses ...time.Duration) io.Reader {
	from, sender := io.Pipe()
	go func() {
		defer sender.Close()
		for i, pause := range pauses {
			time.Sleep(pause)
			_, _ = sender.Write([]byte{'a' + byte(i)})
		}
	}()
	return from
}

func TestBytesArriveInOrderEachADelayAfterItWasSent(t *testing.T) {
	for delay, want := range map[time.Duration][]string{
		0:                    {"a at 0s", "b at 0s", "c at 1ms", "d at 21ms"},
		5 * time.Millisecond: {"a at 5ms", "b at 5ms", "c at 6ms", "d at 26ms"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []string
			began := time.Now()
			to := writerFunc(func(b []byte) (int, error) {
				got = append(got, fmt.Sprintf("%s at %v", b, time.Since(began)))
				return len(b), nil
			})

			Copy(to, sendLetters(0, 0, time.Millisecond, 20*time.Millisecond), delay)
			if !slices.Equal(got, want) {
				t.Errorf("arrivals with a delay of %v = %q, want %q", delay, got, want)
			}
		})
	}
}

func TestAFailedWriteDoesNotBlockTheSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := sendLetters(0, time.Second, time.Second)
		Copy(writerFunc(func([]byte) (int, error) { return 0, io.ErrClosedPipe }), from, time.Millisecond)
		if rest, _ := io.ReadAll(from); len(rest) > 0 {
			t.Errorf("unread after a failed write: %q, want nothing", rest)
		}
	})
}
