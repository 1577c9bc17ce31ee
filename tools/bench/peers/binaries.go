package peers

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// binaries has the paths of the servers.
type binaries struct {
	onced, etcd, valkey string
	against             string // another build of onced, or ""
}

// The oldest versions that are compared. An older etcd is slower, and would flatter onced: before 3.7.3,
// it sends its Raft messages in reverse order.
const (
	etcdVersion   = "3.7.3"
	valkeyVersion = "9.1"
)

// findPeers makes the paths of the peers absolute that the named systems need. It refuses
// one that is missing or too old.
func (b *binaries) findPeers(systems []string) (err error) {
	for _, peer := range []struct {
		name, least, mark string
		path              *string
	}{
		{nameEtcd, etcdVersion, "etcd Version:", &b.etcd},
		{nameValkey, valkeyVersion, "Valkey server v=", &b.valkey},
	} {
		if !slices.ContainsFunc(systems, func(name string) bool { return strings.HasPrefix(name, peer.name) }) {
			continue
		}

		path, err := exec.LookPath(*peer.path)
		if err == nil {
			*peer.path, err = filepath.Abs(path)
		}
		if err == nil {
			err = checkVersion(*peer.path, peer.mark, peer.least)
		}
		if err != nil {
			return fmt.Errorf("%w. Name %s %s or newer with --%[2]s, or leave it out with --systems",
				err, peer.name, peer.least)
		}
	}
	return nil
}

func checkVersion(path, mark, least string) error {
	said, err := commandOutput(path, "--version")
	if err != nil {
		return fmt.Errorf("%s --version: %w", path, err)
	}
	if slices.Compare(versionNumbers(parseVersion(said, mark)), versionNumbers(least)) < 0 {
		return fmt.Errorf("%s has the version %q", path, parseVersion(said, mark))
	}
	return nil
}

// versionNumbers returns zeros for a text that is no version.
func versionNumbers(version string) []int {
	var major, minor, patch int
	_, _ = fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch)
	return []int{major, minor, patch}
}

// parseVersion returns the word after mark, or the whole text.
func parseVersion(said, mark string) string {
	_, rest, ok := strings.Cut(said, mark)
	if !ok {
		return said
	}
	word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	return strings.TrimSpace(strings.SplitN(word, "\n", 2)[0])
}
