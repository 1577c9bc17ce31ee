package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/clusterdir"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/encryption"
)

// What init, node add and the commands for backups say about encryption.

// encryptionKeyFilePath returns the key file of a cluster's folder, as the user types it.
func encryptionKeyFilePath(f clusterdir.Folder) string {
	return f.ShellPath() + "/" + clusterdir.KeyFile
}

const keepKeyFileAdvice = "keep a copy of %s: without it, no stored response can be read\n"

// printInitEncryptionNextSteps ends the output of init --encrypt for machines.
func (a *app) printInitEncryptionNextSteps(f clusterdir.Folder) {
	fmt.Fprintf(a.stdout, keepKeyFileAdvice+"once the nodes run, turn encryption on: onced encryption activate\n",
		encryptionKeyFilePath(f))
}

// printKubernetesEncryptionNextSteps ends the output of init --encrypt --kubernetes.
func (a *app) printKubernetesEncryptionNextSteps(f clusterdir.Folder, r clusterdir.Release, pod string) {
	fmt.Fprintf(a.stdout, "  kubectl -n %s exec %s -- onced encryption activate\n"+keepKeyFileAdvice,
		r.Namespace, pod, encryptionKeyFilePath(f))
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
	if o.EncryptionKey == 0 {
		if ring != nil || fault != nil {
			fmt.Fprintln(a.stdout,
				"Encryption is OFF in this data. Turn it on before you open a namespace: onced encryption activate")
		}
		return
	}
	var missing []string
	for _, id := range o.NeededKeys {
		if !ring.Has(id) {
			missing = append(missing, id.String())
		}
	}
	fmt.Fprintf(a.stdout, "Encryption is on, with key %s.", o.EncryptionKey)
	if len(missing) > 0 {
		fmt.Fprintf(a.stdout, " These settings LACK the keys %s: add them to the key file. "+
			"Without them no key runs again, but their responses are not replayed.", strings.Join(missing, ", "))
	}
	fmt.Fprintln(a.stdout)
	if keys := ring.InFile(); len(keys) > 0 && keys[len(keys)-1] != o.EncryptionKey {
		fmt.Fprintf(a.stdout, "The key file ends with another key. "+
			"If it is your newest, make it current before you open a namespace: onced encryption activate %s\n",
			keys[len(keys)-1])
	}
}
