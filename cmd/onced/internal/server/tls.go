package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/sleep"
)

// The values of http-tls and peer-tls.
const (
	TLSRequired = "required"
	TLSOptional = "optional"
)

// parseTLSSettings parses and checks the settings of TLS.
func (c *Config) parseTLSSettings(values map[string]string, insecure bool) error {
	c.tlsDir = values["tls-dir"]
	for name, plaintext := range map[string]*bool{"http-tls": &c.httpPlaintext, "peer-tls": &c.peerPlaintext} {
		switch v := values[name]; {
		case v != TLSRequired && v != TLSOptional:
			return configErrorf("--%s %s: use %s or %s", name, strconv.Quote(v), TLSRequired, TLSOptional)
		case v == TLSOptional && c.tlsDir == "":
			return configErrorf("--%s %s: there is no TLS without --tls-dir", name, v)
		default:
			*plaintext = v == TLSOptional
		}
	}
	if insecure && c.tlsDir != "" {
		return configErrorf("--insecure and --tls-dir cannot be used together. "+
			"To migrate a cluster to TLS, use: --http-tls %s --peer-tls %[1]s", TLSOptional)
	}
	return nil
}

// Certificates opens the files in the TLS directory. It returns nil if there is no TLS.
func (c *Config) Certificates(logger *slog.Logger) (*pki.Source, error) {
	s, err := c.openCertificates(logger)
	return s, c.explainCertificateError(err)
}

// awaitCertificates is Certificates for a node that starts. It waits for files that hang, and for a certificate
// that is not valid yet: a machine with a dead battery boots in the past, and a process that exits for
// its settings is not started again.
func (c *Config) awaitCertificates(
	ctx context.Context, logger *slog.Logger, filesHang func(error), say func(string),
) (*pki.Source, error) {
	for said := (time.Time{}); ; {
		s, err := fsguard.Await(ctx, c.tlsDir, filesHang, func() (*pki.Source, error) { return c.openCertificates(logger) })
		if errors.Is(err, context.Canceled) {
			return nil, err
		}
		if _, early := errors.AsType[*pki.NotYetValidError](err); !early {
			return s, c.explainCertificateError(err)
		}

		if time.Since(said) >= time.Minute {
			said = time.Now()
			say(fmt.Sprintf("--tls-dir %s: %v. Waiting for that", c.tlsDir, err))
		}
		if err := sleep.For(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

func (c *Config) openCertificates(logger *slog.Logger) (*pki.Source, error) {
	if c.tlsDir == "" {
		return nil, nil
	}

	cluster := ""
	s, err := pki.OpenNode(c.tlsDir, func(l *pki.Loaded) error {
		// The other nodes will check the same.
		name, err := l.Verify(l.Chain, x509.ExtKeyUsageClientAuth, time.Now())
		if err == nil {
			_, err = l.Verify(l.Chain, x509.ExtKeyUsageServerAuth, time.Now())
		}

		file := filepath.Base(l.CertFile)
		switch {
		case err != nil:
			return err
		case name.Kind != pki.Node || name.ID != c.NodeID:
			return fmt.Errorf("%s belongs to %s %s, but this node is %s: copy this node's own directory",
				file, name.Kind, name.ID, c.NodeID)
		case cluster != "" && name.Cluster != cluster:
			return fmt.Errorf("%s belongs to cluster %s, but this node is in %s", file, name.Cluster, cluster)
		}
		cluster = name.Cluster
		return nil
	}, logger)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// explainCertificateError turns an error of openCertificates into a *ConfigError. nil stays nil.
func (c *Config) explainCertificateError(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return &ConfigError{
			fmt.Sprintf("--tls-dir %s: %v", c.tlsDir, err),
			fmt.Sprintf("the directory needs ca.crt, and either tls.crt and tls.key or node.crt and node.key, "+
				"with the URI onced://CLUSTER/node/%s", c.NodeID),
		}
	}
	if err != nil {
		return configErrorf("--tls-dir %s: %v", c.tlsDir, err)
	}
	return nil
}

// warnOfCertificateExpiryLoop logs a warning when the certificate becomes overdue, and then each day, until
// ctx ends.
func warnOfCertificateExpiryLoop(ctx context.Context, s *pki.Source, logger *slog.Logger) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	var warned time.Time
	for {
		switch l := s.Get(); {
		case !l.Overdue(time.Now()):
			warned = time.Time{}
		case time.Since(warned) >= 24*time.Hour:
			warned = time.Now()
			logger.Warn("this node's certificate expires soon: "+pki.HowToRenew(l.Chain[0]), "ends", l.NotAfter())
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// NewCertificateExpiryGauge returns the metric of the time that the certificate has left.
func NewCertificateExpiryGauge(s *pki.Source) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "onced_certificate_expires_seconds", Help: "Seconds until this node's certificate expires.",
	}, func() float64 { return time.Until(s.Get().NotAfter()).Seconds() })
}

// callerCertificateName returns the kind and name in the caller's certificate, such as
// "client/gateway-eu", or "" if the caller has shown no certificate of this cluster.
// A node's certificate counts only while its name is a member. Without TLS, certificates is nil.
func callerCertificateName(certificates *pki.Source, r *http.Request, isMember func(id string) bool) string {
	if certificates == nil {
		return ""
	}
	name, ok := certificates.Caller(r.TLS)
	if !ok || name.Kind == pki.Node && !isMember(name.ID) {
		return ""
	}
	return string(name.Kind) + "/" + name.ID
}

// TLSDir returns the directory of the node's certificates, or "" if there is no TLS.
func (c *Config) TLSDir() string { return c.tlsDir }
