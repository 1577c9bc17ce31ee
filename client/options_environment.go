package client

import (
	"fmt"
	"os"
	"strings"
)

// WithEnvironment takes what no other option sets from the variables that the onced
// command reads: ONCED_ENDPOINTS (comma-separated), ONCED_TOKEN or ONCED_TOKEN_FILE,
// ONCED_CA_FILE, ONCED_CLIENT_CERT and ONCED_LINEAGE. An empty variable counts as unset.
// ONCED_NAMESPACE sets nothing: see WithNamespace.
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

// refuseIgnoredNamespaceEnv fails if the client would use the namespace default although ONCED_NAMESPACE
// names another. To obey the variable would move the keys of programs that are in production.
func (c *config) refuseIgnoredNamespaceEnv() error {
	wanted := strings.TrimSpace(os.Getenv("ONCED_NAMESPACE"))
	if c.namespaceSet || wanted == "" || wanted == DefaultNamespace {
		return nil
	}
	return newInvalidRequestError(fmt.Sprintf("ONCED_NAMESPACE is %q, but the client takes its namespace only from WithNamespace. "+
		`If this program has already run without that option, add client.WithNamespace("default"): its keys are there, `+
		"and in any other namespace they would run again. Otherwise add client.WithNamespace(%[1]q)", wanted))
}
