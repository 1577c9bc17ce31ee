package gatewayserver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/onced/onced/client"
	"github.com/onced/onced/gateway"
	"github.com/onced/onced/internal/pki"
)

// Routes are often compared where the gateway's secrets are not, as in CI. With Source.AllowMissingFiles, the
// configuration then does without each file that does not exist. A file that exists must still be valid.

func isMissingFile(name string) bool {
	_, err := os.Stat(name)
	return name != "" && errors.Is(err, fs.ErrNotExist)
}

func (c *Config) warnOfMissingFile(setting, name string) {
	warning := setting + ": " + name + " does not exist here, so it is not checked; the gateway needs it to start"
	if !slices.Contains(c.missingFileWarnings, warning) {
		c.missingFileWarnings = append(c.missingFileWarnings, warning)
	}
}

// readSecretsUnlessSkipped returns the secrets in a secret-file, or a random one in their place: a rule needs
// one to be valid.
func (c *Config) readSecretsUnlessSkipped(name string) ([]string, error) {
	switch {
	case c.source.skipSecrets:
	case c.source.AllowMissingFiles && isMissingFile(name):
		c.warnOfMissingFile("secret-file", name)
	default:
		return readWebhookSecrets(name)
	}
	return []string{rand.Text()}, nil
}

// checkProbeHeaderFiles reads the probe-header-file of each route.
func (c *Config) checkProbeHeaderFiles(f *gatewayFile) error {
	for i := range c.rules {
		name := valueForRoute[string](f, i, "probe-header-file")
		switch {
		case name == nil, c.source.skipSecrets:
		case c.source.AllowMissingFiles && isMissingFile(*name):
			c.warnOfMissingFile("probe-header-file", *name)
		default:
			if _, err := HeaderFile(*name).Header(); err != nil {
				return &gateway.RuleError{Index: i, Err: fmt.Errorf("probe-header-file: %w", err)}
			}
		}
	}
	return nil
}

// clearMissingTokensAndCertificates clears each setting whose API token, CA or certificate does not exist.
func (c *Config) clearMissingTokensAndCertificates() {
	if isMissingFile(c.tokenFile) {
		c.warnOfMissingFile("token-file", c.tokenFile)
		c.token = client.WithToken(rand.Text()) // so that endpoints which must not get a token are still refused
	}

	clearIfMissing := func(setting string, value *string, findMissing func(string) string) {
		if *value == "" {
			return
		}
		if missing := findMissing(*value); missing != "" {
			c.warnOfMissingFile(setting, missing)
			*value = ""
		}
	}
	clearIfMissing("probe-token-file", &c.probeTokenFile, findMissingFile)
	clearIfMissing("ca-file", &c.clusterTLS.caFile, findMissingFile)
	clearIfMissing("client-cert", &c.clusterTLS.clientCert, pki.FindMissingCertificateOrKey)
	clearIfMissing("tls-dir", &c.tlsDir, findMissingListenerFile)
	for i := range c.rules {
		clearIfMissing("upstream-ca-file", &c.rules[i].UpstreamCAFile, findMissingFile)
		clearIfMissing("upstream-client-cert", &c.rules[i].UpstreamClientCert, pki.FindMissingCertificateOrKey)
	}
}

// findMissingFile returns name if that file does not exist, and otherwise "".
func findMissingFile(name string) string {
	if isMissingFile(name) {
		return name
	}
	return ""
}

// findMissingListenerFile returns the certificate or key that a tls-dir lacks, or "".
func findMissingListenerFile(dir string) string {
	if files, found := findListenerFiles(dir); found {
		return findMissingFile(files.Key)
	}
	return filepath.Join(dir, "tls.crt")
}
