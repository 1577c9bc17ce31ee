package logqueue

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func TestAReaderThatKeepsUpHasEachLineAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got, want bytes.Buffer
		q := New(&got)
		for i := range 100 {
			fmt.Fprintln(io.MultiWriter(q, &want), "line", i)
			if got.String() != want.String() {
				t.Fatalf("after line %d the reader has %q, want every line so far", i, got.String())
			}
		}
	})
}

func TestHungReaderCausesDroppedLinesInsteadOfBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got bytes.Buffer
		q := New(writerFunc(func(b []byte) (int, error) {
			if got.Len() == 0 {
				time.Sleep(time.Hour)
			}
			return got.Write(b)
		}))
		q.OnDrop(func(lines uint64) { fmt.Fprintln(q, "dropped", lines) })
		began, line := time.Now(), strings.Repeat("x", 1023)+"\n"
		for range maxBytes/len(line) + 7 {
			fmt.Fprint(q, line)
		}
		q.Flush(time.Second)
		if waited := time.Since(began); waited > time.Second+maxWait || q.Dropped() != 7 {
			t.Errorf("with a hanging reader the writer waited %v and dropped %d lines, want at most %v and 7",
				waited, q.Dropped(), time.Second+maxWait)
		}
		q.Flush(2 * time.Hour)
		if got.String() != strings.Repeat(line, maxBytes/len(line))+"dropped 7\n" {
			t.Errorf("the reader got %d bytes, want the %d queued bytes and then \"dropped 7\"", got.Len(), maxBytes)
		}
	})
}

func TestSlowReaderDelaysTheWriterOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(writerFunc(func(b []byte) (int, error) {
			time.Sleep(maxWait / 2)
			return len(b), nil
		}))
		began := time.Now()
		for range 100 {
			fmt.Fprintln(q, "line")
		}
		if waited := time.Since(began); waited > maxWait {
			t.Errorf("with a slow reader the writer waited %v, want at most %v", waited, maxWait)
		}
		q.Flush(time.Hour)
	})
}

func TestLinesForAClosedReaderAreCountedAsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(writerFunc(func([]byte) (int, error) { return 0, io.ErrClosedPipe }))
		q.OnDrop(func(uint64) { t.Error("OnDrop was called although the reader is gone, so its report is lost too") })
		for range 3 {
			fmt.Fprintln(q, "line")
		}
		if q.Dropped() != 3 {
			t.Errorf("dropped lines with a closed reader = %d, want 3", q.Dropped())
		}
	})
}
