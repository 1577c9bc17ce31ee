package gateway_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/pki"
)

// company is a private authority. Its certificates are written to files.
type company struct {
	t         *testing.T
	authority *pki.Authority
	caFile    string
	roots     *x509.CertPool
}

func newCompany(t *testing.T) *company {
	a, own, err := pki.NewAuthority("shop", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c := &company{t: t, authority: a, roots: x509.NewCertPool()}
	c.roots.AppendCertsFromPEM(own.Cert)
	c.caFile = c.file(own.Cert)
	return c
}

func (c *company) file(text []byte) string {
	name := filepath.Join(c.t.TempDir(), "file.pem")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	return name
}

// issue returns a file with a certificate and its key.
func (c *company) issue(id string) string {
	p, err := c.authority.Issue(pki.Node, id, []string{"127.0.0.1"}, time.Now())
	if err != nil {
		c.t.Fatal(err)
	}
	return c.file(append(p.Cert, p.Key...))
}

// service starts a service that needs a client certificate, and responds with its name.
func (c *company) service(version uint16, runs *till) string {
	file := c.issue("service")
	cert, err := tls.LoadX509KeyPair(file, file)
	if err != nil {
		c.t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		runs.runs.Add(1)
		name, _ := pki.NameIn(r.TLS.PeerCertificates[0])
		_, _ = io.WriteString(w, name.ID)
	}))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: c.roots, MaxVersion: version}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	c.t.Cleanup(s.Close)
	return s.URL
}

// A failed handshake releases the key, and the log says why. In TLS 1.3 the request is
// already written when the service rejects the gateway's certificate.
func TestUpstreamTLS_FailedHandshake(t *testing.T) {
	t.Parallel()
	own, other := newCompany(t), newCompany(t)
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		runs := &till{}
		service := parseURL(t, own.service(version, runs))
		for _, c := range []struct{ ca, cert, cause string }{
			{"", own.issue("gateway"), "x509: certificate signed by unknown authority"},
			{other.caFile, own.issue("gateway"), "x509: certificate signed by unknown authority"},
			{own.caFile, "", "remote error: tls:"},
			{own.caFile, other.issue("gateway"), "remote error: tls:"},
		} {
			f, logged := newCluster(t).logging(t, gateway.Rule{Upstream: service, UpstreamCAFile: c.ca, UpstreamClientCert: c.cert})
			f.serve(f.guard.Proxy())
			f.is(f.post("/pay", "order-0001", "{}"), 502, "upstream_unreachable")
			f.want(t, "order-0001", "released")
			logged.has(t, 2, c.cause) // for the instance, and for the request
		}
		runs.ran(t, 0)
	}
}

// Each route shows its own certificate, and a renewed one without a reload.
func TestUpstreamTLS_ClientCertificates(t *testing.T) {
	t.Parallel()
	own := newCompany(t)
	service, renewed := parseURL(t, own.service(0, &till{})), own.issue("old")
	rules := []gateway.Rule{
		{Path: "/a", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: own.issue("a")},
		{Path: "/b", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: own.issue("b")},
		{Path: "/old", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: renewed, UpstreamIdle: -1},
	}
	f := frontOf(t, rules...)
	f.serve(f.guard.Proxy())
	for _, name := range []string{"a", "b", "old"} {
		if g := f.is(f.post("/"+name, "order-of-"+name, "{}"), 200, ""); string(g.body) != name {
			t.Errorf("route %s presented the client certificate %s, want its own", name, g.body)
		}
	}
	if err := os.Rename(own.issue("new"), renewed); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the renewed certificate is shown", func() bool {
		<-time.After(100 * time.Millisecond) // handshakes are expensive
		return string(f.send("GET", "/old", "", "").body) == "new"
	})
	rules[1].UpstreamCAFile = own.file([]byte("no PEM"))
	if err := f.guard.SetRules(rules); err == nil || !strings.Contains(err.Error(), "rule 2: upstream-ca-file") {
		t.Errorf("SetRules with a CA file without a certificate = %v, want an error for rule 2: upstream-ca-file", err)
	}
	f.is(f.send("GET", "/b", "", ""), 200, "")
}
