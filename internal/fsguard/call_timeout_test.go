package fsguard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHungCallsDoNotPileUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		var begun atomic.Int32
		mount := make(chan struct{})
		hang := func() error {
			begun.Add(1)
			<-mount
			return nil
		}

		start := time.Now()
		for range 100 {
			if err := g.Do(t.Context(), "witness", hang); !errors.Is(err, ErrTimeout) {
				t.Fatalf("Do on a path that hangs: error = %v, want ErrTimeout", err)
			}
		}
		if begun.Load() != 1 || time.Since(start) != DefaultLimit {
			t.Errorf("%d calls on one hung path began in %s, want 1 in %s",
				begun.Load(), time.Since(start), DefaultLimit)
		}

		for i := range 100 {
			if err := g.Do(t.Context(), fmt.Sprint(i), hang); !errors.Is(err, ErrTimeout) {
				t.Fatalf("Do on a further path that hangs: error = %v, want ErrTimeout", err)
			}
		}
		if begun.Load() != maxHungCalls || g.Overdue(DefaultLimit) == nil {
			t.Errorf("%d calls on hung paths began, and Overdue = %v; want %d and an error",
				begun.Load(), g.Overdue(DefaultLimit), maxHungCalls)
		}

		close(mount)
		synctest.Wait()
		if err := errors.Join(g.Do(t.Context(), "witness", hang), g.Overdue(0)); err != nil {
			t.Errorf("the guard still fails after the mount came back: %v", err)
		}
	})
}

func TestACallWaitsForOneThatWasCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Guard
		var last atomic.Value
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := g.Do(ctx, "file", func() error {
			time.Sleep(2 * time.Second)
			last.Store("first")
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Do that outlasts its context: error = %v, want context.DeadlineExceeded", err)
		}
		err = g.Do(t.Context(), "file", func() error {
			last.Store("second")
			return nil
		})
		time.Sleep(time.Minute)
		if err != nil || last.Load() != "second" {
			t.Errorf("the %s call wrote last, error %v; want the second to wait for the cancelled first",
				last.Load(), err)
		}
	})
}

func TestAFileKeepsWhatIsWritten(t *testing.T) {
	var g Guard
	f, err := g.OpenFile(t.Context(), filepath.Join(t.TempDir(), "file"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte("0123456"), maxChunkSize/2)
	n, written := f.Write(want)
	_, sought := f.Seek(0, io.SeekStart)
	got, read := io.ReadAll(f)
	if err := errors.Join(written, sought, read, f.Sync(), f.Close(), f.Close()); err != nil || n != len(want) || !bytes.Equal(got, want) {
		t.Errorf("wrote %d and read %d of %d bytes, error %v; want all read back unchanged",
			n, len(got), len(want), err)
	}
}

func TestAFileThatHangsIsGivenUp(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	g := Guard{Limit: time.Second}
	f, err := g.Open(t.Context(), "pipe", func(string) (*os.File, error) { return w, nil })
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := f.Write(make([]byte, 4*maxChunkSize)); !errors.Is(err, ErrTimeout) {
			t.Fatalf("Write that hangs: error = %v, want ErrTimeout", err)
		}
	}
	if err := f.Close(); !errors.Is(err, ErrTimeout) {
		t.Errorf("Close while a write hangs: error = %v, want ErrTimeout", err)
	}
	if _, err := io.ReadAll(r); err != nil { // ends only if the file was closed
		t.Error(err)
	}
}
