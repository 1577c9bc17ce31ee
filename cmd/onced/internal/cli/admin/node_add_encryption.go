package admin

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// warnOfMissingEncryptionKeys warns if the folder of a new node lacks a key that the cluster needs.
func warnOfMissingEncryptionKeys(a *cli.App, f clusterdir.Folder, p clusterdir.NodeAddress, e *idem.Encryption) {
	if e == nil || p.IsPod() {
		return
	}
	var needed []string
	for _, k := range e.Keys {
		if k.ID == e.CurrentKey || k.NeededUntil != "" {
			needed = append(needed, k.ID)
		}
	}
	keys, _ := encryption.ReadFile(filepath.Join(string(f), p.ID, clusterdir.KeyFile))
	missing := slices.DeleteFunc(needed, func(id string) bool {
		return slices.ContainsFunc(keys, func(k encryption.Key) bool { return k.ID().String() == id })
	})
	if len(missing) > 0 {
		fmt.Fprintf(a.Stderr, "warning: the folder of %s lacks encryption keys that the cluster needs (%s): "+
			"give it the key file of another node, and the setting encryption-key-file\n",
			p.ID, strings.Join(missing, ", "))
	}
}
