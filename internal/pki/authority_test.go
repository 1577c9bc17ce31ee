package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func newTestAuthority(t *testing.T, name string) (*Authority, Pair) {
	t.Helper()
	a, p, err := NewAuthority(name, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a, p
}

func issueCert(t *testing.T, a *Authority, kind Kind, id string, at time.Time) Pair {
	t.Helper()
	p, err := a.Issue(kind, id, []string{"10.0.0.1", "node.example"}, at)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func parseLeafCert(t *testing.T, p Pair) *x509.Certificate {
	t.Helper()
	c, _, err := p.parse()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNameIn(t *testing.T) {
	t.Parallel()
	for uris, want := range map[string]string{
		"onced://c-1/node/n1":                        "onced://c-1/node/n1",
		"onced://c-1/client/gateway-eu":              "onced://c-1/client/gateway-eu",
		"https://a/ onced://c-1/node/n1":             "onced://c-1/node/n1",
		"":                                           "",
		"https://c-1/node/n1":                        "",
		"onced://c-1":                                "",
		"onced://c-1/admin/n1":                       "",
		"onced://c-1/node/":                          "",
		"onced://c-1/node/n1/x":                      "",
		"onced://c-1//node/n1":                       "",
		"onced://c-1/node/n1?x":                      "",
		"onced://c-1/node/n%31":                      "",
		"onced://u@c-1/node/n1":                      "",
		"onced://c-1/node/n1 onced://c-1/node/n2":    "",
		"onced://c-1/node/n1 onced://c-1/admin/root": "",
	} {
		c := &x509.Certificate{}
		for _, s := range strings.Fields(uris) {
			u, err := url.Parse(s)
			if err != nil {
				t.Fatal(err)
			}
			c.URIs = append(c.URIs, u)
		}

		n, ok := NameIn(c)
		if ok != (want != "") || ok && n.String() != want {
			t.Errorf("NameIn with the URIs %q = %v, %v; want %q", uris, n, ok, want)
		}
	}
}

func TestVerify(t *testing.T) {
	t.Parallel()
	now := time.Now()
	ours, ca := newTestAuthority(t, "c-1")
	theirs, _ := newTestAuthority(t, "c-1") // another authority with the same cluster name
	l := &Loaded{Roots: x509.NewCertPool()}
	l.Roots.AppendCertsFromPEM(ca.Cert)
	n1 := parseLeafCert(t, issueCert(t, ours, Node, "n1", now))

	for name, c := range map[string]struct {
		chain []*x509.Certificate
		usage x509.ExtKeyUsage
		at    time.Time
		want  string // in the error; "": none
	}{
		"a node calls":    {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now, ""},
		"a node responds": {[]*x509.Certificate{n1}, x509.ExtKeyUsageServerAuth, now, ""},
		"a slow clock":    {[]*x509.Certificate{n1}, x509.ExtKeyUsageServerAuth, now.Add(-23 * time.Hour), ""},
		"nothing":         {nil, x509.ExtKeyUsageClientAuth, now, "no certificate"},
		"another authority's": {
			[]*x509.Certificate{parseLeafCert(t, issueCert(t, theirs, Node, "n1", now))},
			x509.ExtKeyUsageClientAuth, now,
			"not signed by a trusted authority: its root must be in ca.crt, and its intermediates",
		},
		"expired":           {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now.Add(LeafLife + time.Minute), `expired on`},
		"clock years back":  {[]*x509.Certificate{n1}, x509.ExtKeyUsageClientAuth, now.AddDate(-3, 0, 0), "set the clock"},
		"a client responds": {[]*x509.Certificate{parseLeafCert(t, issueCert(t, ours, Client, "gw", now))}, x509.ExtKeyUsageServerAuth, now, "client gw"},
		"the authority":     {[]*x509.Certificate{parseLeafCert(t, ca)}, x509.ExtKeyUsageClientAuth, now, "does not name"},
	} {
		got, err := l.Verify(c.chain, c.usage, c.at)
		if c.want == "" && (err != nil || got.ID != "n1" || got.Cluster != "c-1" || got.Kind != Node) ||
			c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: Verify = %v, %v; want the error %q, or node n1 of c-1 if that is empty",
				name, got, err, c.want)
		}
	}
}

func TestRenew(t *testing.T) {
	t.Parallel()
	then := time.Now().Add(-300 * 24 * time.Hour)
	a, ca := newTestAuthority(t, "c-1")
	old := issueCert(t, a, Node, "n1", then)
	read, err := ReadAuthority(ca)
	if err != nil {
		t.Fatal(err)
	}

	p, err := read.Renew(old, []string{"onced.example.com"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	former, renewed := parseLeafCert(t, old), parseLeafCert(t, p)
	if renewed.URIs[0].String() != former.URIs[0].String() || renewed.VerifyHostname("10.0.0.1") != nil ||
		renewed.VerifyHostname("node.example") != nil || renewed.VerifyHostname("onced.example.com") != nil {
		t.Errorf("the renewed certificate names %v %v %v, want the old names and onced.example.com",
			renewed.URIs, renewed.IPAddresses, renewed.DNSNames)
	}
	if !renewed.NotAfter.After(former.NotAfter) || bytes.Equal(p.Key, old.Key) {
		t.Error("the renewed certificate has the old key, or expires no later than the old one")
	}
	if err := renewed.CheckSignatureFrom(parseLeafCert(t, ca)); err != nil {
		t.Error(err)
	}

	other, _ := newTestAuthority(t, "c-2")
	if _, err := other.Renew(old, nil, time.Now()); err == nil {
		t.Error("Renew accepted a certificate of another cluster")
	}
	if _, err := ReadAuthority(old); err == nil {
		t.Error("ReadAuthority accepted a node's certificate")
	}
}

// A Source uses new files if they are valid, and otherwise keeps the former ones.
func TestSourceFollowsItsFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testSourceFollowsItsFiles)
}

func testSourceFollowsItsFiles(t *testing.T) {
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

// Caller only accepts certificates of its own cluster, even if another cluster's
// authority is trusted, too.
func TestCaller(t *testing.T) {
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
