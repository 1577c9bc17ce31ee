package clusterdir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
	"github.com/onced/onced/internal/textfile"
)

// SharedHosts returns the names that the certificates of all nodes in the folder have,
// such as that of a load balancer. It leaves out the nodes' own hosts: those in their
// settings, and those of members, which are ID=HOST:PEERPORT.
func (f Folder) SharedHosts(members []string) (shared []string) {
	members = slices.Clone(members)
	entries, _ := os.ReadDir(string(f))
	first := true
	for _, e := range entries {
		dir := filepath.Join(string(f), e.Name())
		cert, _ := pki.ReadPEM(pki.NodeFiles(filepath.Join(dir, "tls")).Cert)
		hosts := pki.HostsIn(cert)
		if len(hosts) == 0 {
			continue
		}
		if first {
			shared, first = slices.Clone(hosts), false
		}
		shared = slices.DeleteFunc(shared, func(h string) bool { return !slices.Contains(hosts, h) })
		var settings struct{ Cluster []string }
		if text, err := textfile.Read(filepath.Join(dir, "onced.toml")); err == nil && toml.Unmarshal(text, &settings) == nil {
			members = append(members, settings.Cluster...)
		}
	}
	return withoutMembersOwnHosts(shared, members)
}

func withoutMembersOwnHosts(shared, members []string) []string {
	own := NodeAddress{}.certificateHosts(nil)
	for _, m := range members {
		_, address, _ := strings.Cut(m, "=")
		own = append(own, netaddr.Host(address))
	}
	return slices.DeleteFunc(shared, func(h string) bool { return slices.Contains(own, h) })
}
