package fsguard

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// Closing a directory frees the buffer that a listing reads into.
func TestADirectoryStaysOpenWhileAnAbandonedListingRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testADirectoryStaysOpenWhileAnAbandonedListingRuns)
}

func testADirectoryStaysOpenWhileAnAbandonedListingRuns(t *testing.T) {
	var g Guard
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dir, err := g.Open(ctx, t.TempDir(), os.Open)
	if err != nil {
		t.Fatal(err)
	}
	resume := make(chan struct{})
	listed := make(chan error, 1)
	_, err = ReadDir(dir, func(dir *os.File) ([]string, error) {
		cancel()
		<-resume
		names, err := dir.Readdirnames(1)
		listed <- err
		return names, err
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled ReadDir: error = %v, want context.Canceled", err)
	}
	_ = dir.Close()
	close(resume)
	if err := <-listed; err != io.EOF {
		t.Errorf("the abandoned listing of an empty directory got %v, want io.EOF from a directory that is still open",
			err)
	}
}

func TestGuardedFileReadsBackWhatWasWritten(t *testing.T) {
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

func TestGuardedFileTimesOutOnAHungWrite(t *testing.T) {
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
