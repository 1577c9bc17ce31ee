package pki

import (
	"bytes"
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

// A Source uses new files if they are valid, and otherwise keeps the former ones.
func TestSourceReloadsOnlyValidCertificateFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSourceReloadsOnlyValidCertificateFiles)
}

func testSourceReloadsOnlyValidCertificateFiles(t *testing.T) {
	dir := t.TempDir()
	a, ca := newTestAuthority(t, "c-1")
	put := func(name string, b []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first, second, third := issueCert(t, a, Node, "n1", time.Now()), issueCert(t, a, Node, "n1", time.Now()), issueCert(t, a, Node, "n2", time.Now())
	put("ca.crt", ca.Cert)
	put("node.crt", first.Cert)
	put("node.key", first.Key)

	var log bytes.Buffer
	s, err := Open(Files{Cert: filepath.Join(dir, "node.crt"), CA: filepath.Join(dir, "ca.crt")}, func(l *Loaded) error {
		if l.Name.ID != "n1" {
			return os.ErrInvalid
		}
		return nil
	}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}

	expect := func(what string, want Pair, said string) {
		t.Helper()
		for range 2 { // a fault is logged once
			s.mu.Lock()
			s.lastPoll = time.Time{}
			s.mu.Unlock()
			if got := s.Get().Cert.Leaf; !got.Equal(parseLeafCert(t, want)) {
				t.Errorf("%s: the wrong certificate is in use after the files were polled", what)
			}
		}
		if n := strings.Count(log.String(), "\n"); said == "" && n != 0 || said != "" && (n != 1 || !strings.Contains(log.String(), said)) {
			t.Errorf("%s: the log says %q, want %q once", what, &log, said)
		}
		log.Reset()
	}

	expect("nothing has changed", first, "")
	put("node.crt", second.Cert)
	expect("the new key is not there yet", first, "key belongs to another certificate")
	put("node.key", second.Key)
	expect("both are there", second, "new certificates are in use")
	put("node.crt", third.Cert)
	put("node.key", third.Key)
	expect("that of another node", second, "invalid argument")

	if err := os.Remove(filepath.Join(dir, "ca.crt")); err != nil {
		t.Fatal(err)
	}
	expect("no authority", second, "no such file")
	put("ca.crt", []byte("no certificate"))
	expect("no authority in the file", second, "there is no certificate in it")
	put("ca.crt", ca.Cert)
	put("node.crt", first.Cert)
	put("node.key", first.Key)
	expect("whole again", first, "new certificates are in use")
}
