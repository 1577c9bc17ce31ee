package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// What init, node add and the commands for backups say about encryption.

// encryptionKeyFilePath returns the key file of a cluster's folder, as the user types it.
func encryptionKeyFilePath(f clusterdir.Folder) string {
	return f.ShellPath() + "/" + clusterdir.KeyFile
}

// printKeepKeyFileAdvice ends the output of init --encrypt.
func (a *app) printKeepKeyFileAdvice(f clusterdir.Folder) {
	fmt.Fprintf(a.stdout, "keep a copy of %s: without it, no stored response can be read\n", encryptionKeyFilePath(f))
}

// encryptionSecretHelmAndKubectl returns what init --encrypt --kubernetes adds to the flags of helm, and the
// command that makes the Secret.
func encryptionSecretHelmAndKubectl(f clusterdir.Folder, r clusterdir.Release) (flag, command string) {
	name := r.Name + "-encryption"
	return " --set encryptionSecret=" + name,
		fmt.Sprintf("  kubectl -n %s create secret generic %s --from-file %s\n",
			r.Namespace, name, encryptionKeyFilePath(f))
}

// warnOfMissingEncryptionKeys warns if the folder of a new node lacks a key that the cluster needs.
func (a *app) warnOfMissingEncryptionKeys(f clusterdir.Folder, p clusterdir.NodeAddress, e *idem.Encryption) {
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
		fmt.Fprintf(a.stderr, "warning: the folder of %s lacks encryption keys that the cluster needs (%s): "+
			"give it the key file of another node, and the setting encryption-key-file\n",
			p.ID, strings.Join(missing, ", "))
	}
}

// printEncryptionAfterRestore says what a restore or a recovery does to encryption.
func (a *app) printEncryptionAfterRestore(checker *server.RestoreChecker) {
	o := checker.Outline
	ring, fault := checker.Config.Keyring()
	current := cmp.Or(o.FirstEncryptionKey(ring.InFile()), o.EncryptionKey)
	if current == 0 {
		switch {
		case ring == nil && fault == nil:
		case o.Level < fsm.EncryptionLevel:
			fmt.Fprintln(a.stdout, "Encryption is OFF in this data, whose feature level has none. "+
				"Before you open a namespace, run onced upgrade finish, and then: onced encryption activate")
		default:
			fmt.Fprintln(a.stdout, "Encryption is OFF in this data, and these settings have no key. "+
				"The node turns it on if its key file has a key at its first start.")
		}
		return
	}

	var missing []string
	for _, id := range o.NeededKeys {
		if !ring.Has(id) {
			missing = append(missing, id.String())
		}
	}
	fmt.Fprintf(a.stdout, "Encryption is on, with key %s.", current)
	if len(missing) > 0 {
		fmt.Fprintf(a.stdout, " These settings LACK the keys %s: add them to the key file. "+
			"Without them no key runs again, but their responses are not replayed.", strings.Join(missing, ", "))
	}
	if !ring.Has(current) {
		fmt.Fprintf(a.stdout, " Until it has key %s, the node is not ready, and grants no new key.", current)
	}
	fmt.Fprintln(a.stdout)
}
