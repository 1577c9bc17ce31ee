package gatewayserver

import (
	"crypto/tls"
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/pki"
)

// openListenerCertificate opens the listener's certificate. It returns nil if there is no TLS.
func (c *Config) openListenerCertificate(logger *slog.Logger) (*pki.Source, error) {
	if c.tlsDir == "" {
		return nil, nil
	}
	files, found := findListenerFiles(c.tlsDir)
	if !found {
		return nil, configErrorf(
			"--tls-dir %s: there is no tls.crt; put the certificate chain into tls.crt, and its key into tls.key", c.tlsDir)
	}

	s, err := pki.Open(files, nil, logger)
	if err != nil {
		return nil, configErrorf("--tls-dir %s: %v", c.tlsDir, err)
	}
	if end := s.Get().NotAfter(); time.Now().After(end) {
		logger.Warn("the certificate in tls-dir has expired: replace its files; no restart is needed", "expired", end)
	}
	return s, nil
}

// findListenerFiles returns the names of the certificate in a tls-dir, and of its key.
func findListenerFiles(dir string) (files pki.Files, found bool) {
	for _, name := range []string{"tls", "node"} {
		files := pki.Files{Cert: filepath.Join(dir, name+".crt"), Key: filepath.Join(dir, name+".key")}
		if !isMissingFile(files.Cert) {
			return files, true
		}
	}
	return pki.Files{}, false
}

// newListenerTLSConfig returns the configuration of a listener that always shows the present
// certificate. Callers are not asked for one, and HTTP/2 is not offered.
func newListenerTLSConfig(s *pki.Source) *tls.Config {
	return &tls.Config{
		NextProtos:     []string{"http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Get().Cert, nil },
	}
}

func newCertificateExpiryGauge(s *pki.Source) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_gateway_certificate_expires_seconds", Help: "Seconds until the certificate in tls-dir expires.",
	}, func() float64 { return time.Until(s.Get().NotAfter()).Seconds() })
}

// rejectUnusedUpstreamCertificates refuses certificates that no route would use: their requests would go
// in plain text. Beside an https route they may be a default that others inherit.
func rejectUnusedUpstreamCertificates(rules []gateway.Rule) error {
	var err error
	for _, r := range rules {
		switch {
		case r.UpstreamCAFile == "" && r.UpstreamClientCert == "":
		case slices.ContainsFunc(r.Upstreams, func(u *url.URL) bool { return u.Scheme == "https" }):
			return nil
		default:
			err = configErrorf("upstream-ca-file and upstream-client-cert need an https:// upstream, but it is %s",
				r.Upstreams[0].Redacted())
		}
	}
	return err
}
