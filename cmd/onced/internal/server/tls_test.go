package server

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/pki"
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

// configWithCertificateFrom returns the settings of a node whose certificates were made at that time.
func configWithCertificateFrom(t *testing.T, made time.Time) Config {
	c := Config{NodeID: "n1", tlsDir: t.TempDir()}
	authority, root, err := pki.NewAuthority("c-1", made)
	if err != nil {
		t.Fatal(err)
	}
	node, err := authority.Issue(pki.Node, "n1", nil, made)
	for name, text := range map[string][]byte{"ca.crt": root.Cert, "node.crt": node.Cert, "node.key": node.Key} {
		err = errors.Join(err, os.WriteFile(filepath.Join(c.tlsDir, name), text, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestOnlyAStartWaitsForACertificateAndOnlyUntilItBegins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said []string
		await := func(ctx context.Context, c Config) error {
			_, err := c.awaitCertificates(ctx, nil, func(err error) { t.Error(err) }, func(s string) { said = append(said, s) })
			return err
		}
		isRefusal := func(err error, text string) bool {
			refusal, ok := errors.AsType[*ConfigError](err)
			return ok && strings.Contains(refusal.Message, text)
		}

		if err := await(t.Context(), configWithCertificateFrom(t, time.Now().AddDate(-3, 0, 0))); !isRefusal(err, "expired") || said != nil {
			t.Errorf("a start past the certificate's end: %v after %q, want a refusal at once", err, said)
		}

		early := configWithCertificateFrom(t, time.Now().Add(26*time.Hour))
		if _, err := early.Certificates(nil); !isRefusal(err, "set the clock") {
			t.Errorf("a check before the certificate begins: %v, want a refusal", err)
		}
		stopped, stop := context.WithCancel(t.Context())
		time.AfterFunc(150*time.Second, stop)
		if err := await(stopped, early); !errors.Is(err, context.Canceled) || len(said) != 3 || !strings.Contains(said[0], "clock says") {
			t.Errorf("a start that is stopped after 150 s: %v after %q, want it cancelled, and the reason once a minute", err, said)
		}
		if err := await(t.Context(), early); err != nil {
			t.Errorf("a start that goes on until the certificate begins: %v, want no error", err)
		}
	})
}
