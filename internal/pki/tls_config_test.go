package pki

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Caller only accepts certificates of its own cluster, even if another cluster's
// authority is trusted, too.
func TestCallerIsIdentifiedOnlyByOwnClustersCertificates(t *testing.T) {
	t.Parallel()
	own, ownPair := newTestAuthority(t, "c-1")
	other, otherPair := newTestAuthority(t, "c-2")
	untrusted, _ := newTestAuthority(t, "c-1")

	dir := t.TempDir()
	write := func(name string, b []byte) string {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	node := issueCert(t, own, Node, "n1", time.Now())
	s, err := Open(Files{
		Cert: write("node.crt", node.Cert), Key: write("node.key", node.Key), CA: write("ca.crt", append(ownPair.Cert, otherPair.Cert...)),
	}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	for name, x := range map[string]struct {
		shown *Pair
		want  string // "": none; "refused": no connection
	}{
		"none":              {nil, ""},
		"a node's":          {new(issueCert(t, own, Node, "n2", time.Now())), "onced://c-1/node/n2"},
		"a client's":        {new(issueCert(t, own, Client, "gateway-eu", time.Now())), "onced://c-1/client/gateway-eu"},
		"another cluster's": {new(issueCert(t, other, Node, "n1", time.Now())), ""},
		"of the same name":  {new(issueCert(t, untrusted, Node, "n1", time.Now())), "refused"},
		"an expired one":    {new(issueCert(t, own, Node, "n1", time.Now().Add(-LeafLife-time.Hour))), "refused"},
	} {
		near, far := net.Pipe()
		config := &tls.Config{InsecureSkipVerify: true}
		if x.shown != nil {
			pair, err := tls.X509KeyPair(x.shown.Cert, x.shown.Key)
			if err != nil {
				t.Fatal(err)
			}
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		}

		caller, server := tls.Client(near, config), tls.Server(far, s.ServerConfig())
		go func() { _, _ = io.Copy(io.Discard, caller) }() // completes the handshake, and reads a refusal
		got := "refused"
		if err := server.HandshakeContext(t.Context()); err == nil {
			got = ""
			state := server.ConnectionState()
			if n, ok := s.Caller(&state); ok {
				got = n.String()
			}
		}
		_, _ = near.Close(), far.Close()
		if got != x.want {
			t.Errorf("with the client certificate %q the caller is %q, want %q", name, got, x.want)
		}
	}

	if _, ok := s.Caller(nil); ok {
		t.Error("Caller returns a name for a connection without TLS")
	}
}
