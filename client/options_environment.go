package client

import (
	"fmt"
	"os"
	"strings"
)

// WithEnvironment takes what no other option sets from the variables that the onced
// command reads: ONCED_ENDPOINTS (comma-separated), ONCED_TOKEN or ONCED_TOKEN_FILE,
// ONCED_CA_FILE, ONCED_CLIENT_CERT and ONCED_LINEAGE. An empty variable counts as unset.
// ONCED_NAMESPACE only causes a warning: use WithNamespace.
func WithEnvironment() Option {
	return func(c *config) error {
		c.environment = true
		return nil
	}
}

// readEnvironment fills in what the options have left open.
func (c *config) readEnvironment() error {
	if list := strings.TrimSpace(os.Getenv("ONCED_ENDPOINTS")); len(c.endpoints) == 0 && list != "" {
		c.endpoints, c.endpointsSet = strings.Fields(strings.ReplaceAll(list, ",", " ")), true
	}

	// The variable is ignored, because using it would move the keys of programs that are in production.
	if ignored := strings.TrimSpace(os.Getenv("ONCED_NAMESPACE")); !c.namespaceSet && ignored != "" && ignored != c.namespace {
		c.Log.Warn("this client ignores ONCED_NAMESPACE: use WithNamespace to end this warning. Keys do not move: in another namespace, the retry of an earlier call runs again",
			"ignored", ignored, "namespace", c.namespace)
	}

	for _, v := range []struct {
		name   string
		open   bool
		option func(string) Option
	}{
		{"ONCED_LINEAGE", c.Lineage == "", WithLineage},
		{"ONCED_TOKEN", c.Token == nil, WithToken},
		{"ONCED_TOKEN_FILE", c.Token == nil && strings.TrimSpace(os.Getenv("ONCED_TOKEN")) == "", WithTokenFile},
		{"ONCED_CA_FILE", c.ownTransport && c.certificates.CA == "", WithCAFile},
		{"ONCED_CLIENT_CERT", c.ownTransport && c.certificates.Cert == "", WithClientCertificate},
	} {
		if text := strings.TrimSpace(os.Getenv(v.name)); v.open && text != "" {
			if err := v.option(text)(c); err != nil {
				return fmt.Errorf("%s: %w", v.name, err)
			}
		}
	}
	return nil
}
