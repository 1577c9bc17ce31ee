package gatewayserver

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/internal/pki"
)

// InstallComparison is what onced install needs to know of a configuration before a restart.
type InstallComparison struct {
	UnsafeChanges []string
	Permit        string // the value of --allow-route-changes with which a start makes them; "": it needs none

	HasStateDir     bool // a gateway that keeps its accepted file has started here
	HasAcceptedFile bool
	IsAccepted      bool // that file is this configuration
	AcceptedText    string

	DiffersOnlyInRoutes bool // from the accepted file, so that a reload applies all of this configuration
}

// CompareForInstall compares c with the accepted file, as its start will. If there is none, it compares c with
// replacedFile, unless that is "".
func (c *Config) CompareForInstall(replacedFile string) (result InstallComparison, err error) {
	dir := c.source.Values[StateDirFlag]
	if _, err := os.Stat(dir); err == nil {
		result.HasStateDir = true
	}
	accepted, err := readAcceptedFile(dir)
	switch {
	case err != nil:
		return result, err
	case accepted != nil:
		snapshot := c.takeSnapshot()
		result.HasAcceptedFile, result.IsAccepted = true, accepted.Digest == snapshot.digest()
		result.AcceptedText, result.DiffersOnlyInRoutes = accepted.Text, maps.Equal(accepted.Settings, snapshot.Settings)
		if result.UnsafeChanges = c.compareWithAccepted(accepted).unsafe; result.UnsafeChanges != nil {
			result.Permit = accepted.permitFor(snapshot)
		}
	case replacedFile != "":
		if old, err := c.loadReplacedFile(replacedFile); err != nil {
			result.UnsafeChanges = []string{"the installed file cannot be compared: " + strings.TrimPrefix(err.Error(), "--against ")}
		} else {
			result.UnsafeChanges = c.compareWith(old).unsafe
		}
	}
	return result, nil
}

// ListNamedFiles returns the absolute path of each file that the settings name. The certificates for the cluster are
// not among the reloadable ones: a reload uses open connections, and so would not notice a wrong certificate.
func (c *Config) ListNamedFiles() (all, reloadable []string) {
	reloadable = []string{c.source.File, c.tokenFile, c.probeTokenFile}
	if c.tlsDir != "" {
		for _, name := range []string{"tls.crt", "tls.key", "node.crt", "node.key", "ca.crt"} {
			reloadable = append(reloadable, filepath.Join(c.tlsDir, name))
		}
	}
	for _, section := range slices.Concat(c.file.routes, []configSection{c.file.top, c.fileDefaults}) {
		for _, key := range []string{"secret-file", "probe-header-file", "upstream-ca-file", "upstream-client-cert"} {
			if name := valueOfKey[*string](section, key); name != nil {
				reloadable = append(reloadable, *name)
			}
		}
	}
	for _, r := range c.rules {
		reloadable = append(reloadable, pki.KeyFileForCertificate(r.UpstreamClientCert))
	}

	forCluster := toAbsolutePaths(c.clusterTLS.caFile, c.clusterTLS.clientCert, pki.KeyFileForCertificate(c.clusterTLS.clientCert))
	reloadable = slices.DeleteFunc(toAbsolutePaths(reloadable...), func(name string) bool { return slices.Contains(forCluster, name) })
	return slices.Concat(reloadable, forCluster), reloadable
}

func toAbsolutePaths(names ...string) (paths []string) {
	for _, name := range names {
		if path, err := filepath.Abs(name); name != "" && err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}
