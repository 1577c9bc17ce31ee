package main

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestADownloadEndsOnlyWithoutProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		body, node := io.Pipe()
		go func() {
			for range 10 {
				time.Sleep(20 * time.Minute)
				_, _ = node.Write([]byte{'7'})
			}
		}()
		got, err := io.ReadAll(&stallTimeoutReader{from: body, timeout: 30 * time.Minute})
		if len(got) != 10 || !errors.Is(err, errDownloadStalled) {
			t.Errorf("a slow download that then stalls: read %d bytes, %v; want 10 and errDownloadStalled",
				len(got), err)
		}
	})
}
