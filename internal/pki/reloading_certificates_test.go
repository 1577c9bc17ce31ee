package pki

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCertificatesStayInUseWhileTheirFilesHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, root, err := NewAuthority("c-1", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "ca.crt")
		if err := os.WriteFile(file, root.Cert, 0o600); err != nil {
			t.Fatal(err)
		}

		var polls atomic.Int32
		var logged strings.Builder
		mount := make(chan struct{})
		s, err := openReloadingCertificates(func() Files {
			if polls.Add(1) > 1 {
				<-mount
			}
			return Files{CA: file}
		}, nil, slog.New(slog.NewTextHandler(&logged, nil)))
		if err != nil {
			t.Fatal(err)
		}

		first, began := s.Get(), time.Now()
		for range 60 {
			time.Sleep(time.Second)
			if s.Get() != first {
				t.Fatal("the certificates in use have changed while their files hang")
			}
		}
		if waited := time.Since(began) - time.Minute; waited >= time.Second || polls.Load() != 2 {
			t.Errorf("handshakes waited %s in all, and %d polls hang; want less than 1s, and 1",
				waited, polls.Load()-1)
		}
		if !strings.Contains(s.Fault(), file+": the file system does not respond") || strings.Count(logged.String(), BadFiles) != 1 {
			t.Errorf("the fault is %q, and the log has %q; want the hung file named, and logged once",
				s.Fault(), &logged)
		}

		close(mount)
		synctest.Wait()
		if s.Fault() != "" {
			t.Errorf("after the mount came back the fault is %q, want none", s.Fault())
		}
	})
}
