package server

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCertificateNeedsItsChainAndExpiresWithIt(t *testing.T) {
	t.Parallel()
	now := time.Now().Truncate(time.Second)
	var parent *x509.Certificate
	var signer ed25519.PrivateKey
	next := func(name string, days int, uris ...*url.URL) string {
		public, key, _ := ed25519.GenerateKey(rand.Reader)
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(0, 0, days),
			IsCA: uris == nil, BasicConstraintsValid: true, URIs: uris,
		}
		if parent == nil {
			parent, signer = c, key
		}
		der, err := x509.CreateCertificate(rand.Reader, c, parent, public, signer)
		if err != nil {
			t.Fatal(err)
		}
		parent, signer = c, key
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}

	root, issuing, leaf := next("root", 900), next("issuing", 10), next("n1", 90, &url.URL{Scheme: "onced", Host: "c-1", Path: "/node/n1"})
	key, _ := x509.MarshalPKCS8PrivateKey(signer)
	for what, chain := range map[string]string{
		"alone": leaf, "with its issuer": leaf + issuing, "with the root": leaf + issuing + root,
		"joined": strings.TrimSpace(leaf) + issuing, "from Windows": strings.ReplaceAll("\ufeff"+leaf+"\ufeff"+issuing, "\n", "\r\n"),
	} {
		c := Config{NodeID: "n1", tlsDir: t.TempDir()}
		for name, text := range map[string]string{
			"ca.crt":   root,
			"node.crt": chain,
			"node.key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
		} {
			if err := os.WriteFile(filepath.Join(c.tlsDir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		s, err := c.Certificates(nil)
		if (err != nil) != (what == "alone") {
			t.Errorf("loading the certificate %s: error = %v, want one only if its issuer is missing", what, err)
		}
		if err == nil && !s.Get().NotAfter().Equal(now.AddDate(0, 0, 10)) {
			t.Errorf("the certificate %s expires at %s, want its issuer's expiry in 10 days", what, s.Get().NotAfter())
		}
		if err != nil {
			continue
		}

		soon, earlier := certificateWarnings(s, now.AddDate(0, 0, 9)), certificateWarnings(s, now)
		if len(soon) != 1 || soon[0].Kind != "certificate_expires" || strings.Contains(soon[0].Remedy, "onced init") || len(earlier) != 0 {
			t.Errorf("%s: warnings a day before expiry %v, when new %v; want one that omits onced init, and none",
				what, soon, earlier)
		}
	}
}
