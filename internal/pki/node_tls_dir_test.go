package pki

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestNodePrefersAValidTLSCrtToNodeCrt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testNodePrefersAValidTLSCrtToNodeCrt)
}

func testNodePrefersAValidTLSCrtToNodeCrt(t *testing.T) {
	ca, root, err := NewAuthority("c-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	put := func(base string, p Pair) {
		for name, text := range map[string][]byte{base + ".crt": p.Cert, base + ".key": p.Key} {
			if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	put("ca", root)
	put("node", issueCert(t, ca, Node, "n1", time.Now()))

	s, err := OpenNode(dir, func(l *Loaded) error {
		_, err := l.Verify(l.Chain, x509.ExtKeyUsageServerAuth, time.Now())
		return err
	}, nil)
	if err != nil {
		t.Fatal(err)
	}

	assertInUse := func(when, want string, faulty bool) {
		t.Helper()
		s.lastPoll = time.Time{}
		if got := filepath.Base(s.Get().CertFile); got != want || (s.Fault() != "") != faulty {
			t.Errorf("%s: %s is in use, fault %q; want %s, and a fault: %t", when, got, s.Fault(), want, faulty)
		}
	}

	put("tls", root) // it names no node
	assertInUse("beside a gateway's certificate", "node.crt", false)
	issued := issueCert(t, ca, Node, "n1", time.Now())
	put("tls", Pair{append([]byte("\ufeff"), issued.Cert...), issued.Key})
	assertInUse("once an issuer has delivered", "tls.crt", false)
	put("tls", Pair{})
	assertInUse("while the issuer writes", "tls.crt", true)

	put("tls", issued)
	if err := os.Remove(filepath.Join(dir, "node.crt")); err != nil {
		t.Fatal(err)
	}
	assertInUse("alone", "tls.crt", false)
}
