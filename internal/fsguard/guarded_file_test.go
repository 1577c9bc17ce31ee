package fsguard

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"testing/synctest"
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
