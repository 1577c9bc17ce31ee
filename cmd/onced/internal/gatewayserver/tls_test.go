package gatewayserver

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/oncedtest"
)

func TestTLS_ListenerReloadsChangedCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	authority, own, err := pki.NewAuthority("shop", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir, roots := t.TempDir(), x509.NewCertPool()
	roots.AppendCertsFromPEM(own.Cert)
	write := func(name string, text []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	issue := func(id string) {
		p, err := authority.Issue(pki.Node, id, []string{"127.0.0.1"}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		write("tls.crt", p.Cert)
		write("tls.key", p.Key)
	}

	c := startBackendsAndLoadConfig(t, oncedtest.New(t), func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Forwarded-Proto"))
	}, fmt.Sprintf("tls-dir = %q", dir))
	if _, err := c.openListenerCertificate(nil); err == nil || !strings.Contains(err.Error(), "there is no tls.crt") {
		t.Errorf("an empty tls-dir: error = %v, want one that names tls.crt", err)
	}

	issue("old")
	g := startGateway(t, c)
	caller := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true, DisableKeepAlives: true}}
	shown := func() string {
		res, err := caller.Get("https://" + g.address)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if scheme, _ := io.ReadAll(res.Body); string(scheme) != "https" || res.ProtoMajor != 1 {
			t.Fatalf("the service got X-Forwarded-Proto %q, and the caller %s; want https and HTTP/1",
				scheme, res.Proto)
		}
		name, _ := pki.NameIn(res.TLS.PeerCertificates[0])
		return name.ID
	}

	if res, err := g.sendKeyedRequest("POST", "/plain"); err == nil && res.StatusCode != 400 {
		t.Errorf("plain HTTP to the TLS listener: status = %d, want 400", res.StatusCode)
	}

	write("tls.key", []byte("half a file"))
	nodetest.Eventually(t, "the broken key is noticed", func() bool { return shown() == "old" && g.logContains("cannot load the new certificates") })
	issue("new")
	nodetest.Eventually(t, "the new certificate is shown", func() bool { return shown() == "new" })
	if !strings.Contains(g.fetchMetrics(), "\nonced_gateway_certificate_expires_seconds ") {
		t.Error("/metrics lacks onced_gateway_certificate_expires_seconds")
	}
}

func TestLoad_UpstreamTLSNeedsAnHTTPSUpstream(t *testing.T) {
	const routes = "upstream = 'http://a.example'\nupstream-ca-file = 'ca.crt'\n[[routes]]\n"
	if _, err := loadConfigText(t, routes); err == nil || !strings.Contains(err.Error(), "need an https:// upstream") {
		t.Errorf("upstream-ca-file with an http:// upstream: error = %v, want one that asks for https://", err)
	}
	c, err := loadConfigText(t, routes+"[[routes]]\nupstream = 'https://b.example'\n", "upstream-client-cert", "own.crt")
	if err != nil || c.rules[1].UpstreamCAFile != "ca.crt" || c.rules[1].UpstreamClientCert != "own.crt" {
		t.Errorf("Load = %+v, %v; want ca.crt and own.crt on the https:// route", c, err)
	}
}
