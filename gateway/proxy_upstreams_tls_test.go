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

// testCA is a private authority. Its certificates are written to files.
type testCA struct {
	t         *testing.T
	authority *pki.Authority
	caFile    string
	roots     *x509.CertPool
}

func newTestCA(t *testing.T) *testCA {
	a, own, err := pki.NewAuthority("shop", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	c := &testCA{t: t, authority: a, roots: x509.NewCertPool()}
	c.roots.AppendCertsFromPEM(own.Cert)
	c.caFile = c.writeTextToTempPEMFile(own.Cert)
	return c
}

func (c *testCA) writeTextToTempPEMFile(text []byte) string {
	name := filepath.Join(c.t.TempDir(), "file.pem")
	if err := os.WriteFile(name, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	return name
}

// issueCertFile returns a file with a certificate and its key.
func (c *testCA) issueCertFile(id string) string {
	p, err := c.authority.Issue(pki.Node, id, []string{"127.0.0.1"}, time.Now())
	if err != nil {
		c.t.Fatal(err)
	}
	return c.writeTextToTempPEMFile(append(p.Cert, p.Key...))
}

// startMutualTLSService starts a service that needs a client certificate, and responds with its name.
func (c *testCA) startMutualTLSService(version uint16, runs *countingService) string {
	file := c.issueCertFile("service")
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
func TestUpstreamTLS_FailedHandshakeReleasesTheKey(t *testing.T) {
	t.Parallel()
	own, other := newTestCA(t), newTestCA(t)
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		runs := &countingService{}
		service := parseURLOrFail(t, own.startMutualTLSService(version, runs))
		for _, c := range []struct{ ca, cert, cause string }{
			{"", own.issueCertFile("gateway"), "x509: certificate signed by unknown authority"},
			{other.caFile, own.issueCertFile("gateway"), "x509: certificate signed by unknown authority"},
			{own.caFile, "", "remote error: tls:"},
			{own.caFile, other.issueCertFile("gateway"), "remote error: tls:"},
		} {
			gw, logged := startCluster(t).upgradeAndNewGatewayWithLog(t,
				gateway.Rule{Upstream: service, UpstreamCAFile: c.ca, UpstreamClientCert: c.cert})
			gw.startServerAndClient(gw.guard.Proxy())
			gw.assertStatusAndCode(gw.post("/pay", "order-0001", "{}"), 502, "upstream_unreachable")
			gw.assertKeyStatus(t, "order-0001", "released")
			logged.assertTimesLogged(t, 2, c.cause) // for the instance, and for the request
		}
		runs.assertRuns(t, 0)
	}
}

// Each route shows its own certificate, and a renewed one without a reload.
func TestUpstreamTLS_EachRoutePresentsItsLatestCertificate(t *testing.T) {
	t.Parallel()
	own := newTestCA(t)
	service, renewed := parseURLOrFail(t, own.startMutualTLSService(0, &countingService{})), own.issueCertFile("old")
	rules := []gateway.Rule{
		{Path: "/a", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: own.issueCertFile("a")},
		{Path: "/b", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: own.issueCertFile("b")},
		{Path: "/old", Upstream: service, UpstreamCAFile: own.caFile, UpstreamClientCert: renewed, UpstreamIdle: -1},
	}
	gw := newTestGateway(t, rules...)
	gw.startServerAndClient(gw.guard.Proxy())
	for _, name := range []string{"a", "b", "old"} {
		if resp := gw.assertStatusAndCode(gw.post("/"+name, "order-of-"+name, "{}"), 200, ""); string(resp.body) != name {
			t.Errorf("route %s presented the client certificate %s, want its own", name, resp.body)
		}
	}
	if err := os.Rename(own.issueCertFile("new"), renewed); err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the renewed certificate is shown", func() bool {
		<-time.After(100 * time.Millisecond) // handshakes are expensive
		return string(gw.send("GET", "/old", "", "").body) == "new"
	})
	rules[1].UpstreamCAFile = own.writeTextToTempPEMFile([]byte("no PEM"))
	if err := gw.guard.SetRules(rules); err == nil || !strings.Contains(err.Error(), "rule 2: upstream-ca-file") {
		t.Errorf("SetRules with a CA file without a certificate = %v, want an error for rule 2: upstream-ca-file", err)
	}
	gw.assertStatusAndCode(gw.send("GET", "/b", "", ""), 200, "")
}
