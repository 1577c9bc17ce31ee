package server

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/internal/pki"
)

// The values of http-tls and peer-tls.
const (
	TLSRequired = "required"
	TLSOptional = "optional"
)

// setTLS parses and checks the settings of TLS.
func (c *Config) setTLS(values map[string]string, insecure bool) error {
	c.tlsDir = values["tls-dir"]
	for name, plaintext := range map[string]*bool{"http-tls": &c.httpPlaintext, "peer-tls": &c.peerPlaintext} {
		switch v := values[name]; {
		case v != TLSRequired && v != TLSOptional:
			return refusef("--%s %s: use %s or %s", name, strconv.Quote(v), TLSRequired, TLSOptional)
		case v == TLSOptional && c.tlsDir == "":
			return refusef("--%s %s: there is no TLS without --tls-dir", name, v)
		default:
			*plaintext = v == TLSOptional
		}
	}
	if insecure && c.tlsDir != "" {
		return refusef("--insecure and --tls-dir cannot be used together. To migrate a cluster to TLS, use: --http-tls %s --peer-tls %[1]s", TLSOptional)
	}
	return nil
}

// Certificates opens the files in the TLS directory. It returns nil if there is no TLS.
func (c *Config) Certificates(logger *slog.Logger) (*pki.Source, error) {
	if c.tlsDir == "" {
		return nil, nil
	}
	cluster := ""
	s, err := pki.Open(pki.Files{
		Cert: filepath.Join(c.tlsDir, "node.crt"), Key: filepath.Join(c.tlsDir, "node.key"), CA: filepath.Join(c.tlsDir, "ca.crt"),
	}, func(l *pki.Loaded) error {
		// The other nodes will check the same.
		name, err := l.Verify(l.Chain, x509.ExtKeyUsageClientAuth, time.Now())
		switch {
		case err != nil:
			return err
		case name.Kind != pki.Node || name.ID != c.NodeID:
			return fmt.Errorf("node.crt belongs to %s %s, but this node is %s: copy this node's own directory", name.Kind, name.ID, c.NodeID)
		case cluster != "" && name.Cluster != cluster:
			return fmt.Errorf("node.crt belongs to cluster %s, but this node is in %s", name.Cluster, cluster)
		}
		cluster = name.Cluster
		return nil
	}, logger)
	if err != nil {
		return nil, refusef("--tls-dir %s: %v", c.tlsDir, err)
	}
	return s, nil
}

// endsSoon is how long before the end of a certificate the daily warnings begin.
const endsSoon = 30 * 24 * time.Hour

// warnOfEnd logs a warning each day if the certificate ends soon, until ctx ends.
func warnOfEnd(ctx context.Context, s *pki.Source, logger *slog.Logger) {
	daily := time.NewTicker(24 * time.Hour)
	defer daily.Stop()
	for {
		if end := s.Get().NotAfter(); time.Until(end) < endsSoon {
			logger.Warn("this node's certificate expires soon: renew it with \"onced init --renew\" and copy it here; no restart is needed", "ends", end)
		}
		select {
		case <-daily.C:
		case <-ctx.Done():
			return
		}
	}
}

// CertificateEnd returns the metric of the time that the certificate has left.
func CertificateEnd(s *pki.Source) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_certificate_expires_seconds", Help: "Seconds until this node's certificate expires.",
	}, func() float64 { return time.Until(s.Get().NotAfter()).Seconds() })
}

// holderOf returns the kind and name in the caller's certificate, such as
// "client/gateway-eu", or "" if the caller has shown no certificate of this cluster.
// Without TLS, certificates is nil.
func holderOf(certificates *pki.Source, r *http.Request) string {
	if certificates == nil {
		return ""
	}
	name, ok := certificates.Caller(r.TLS)
	if !ok {
		return ""
	}
	return string(name.Kind) + "/" + name.ID
}
