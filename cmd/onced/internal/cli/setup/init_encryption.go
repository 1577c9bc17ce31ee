package setup

import (
	"fmt"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/clusterdir"
)

// encryptionKeyFilePath returns the key file of a cluster's folder, as the user types it.
func encryptionKeyFilePath(f clusterdir.Folder) string {
	return f.ShellPath() + "/" + clusterdir.KeyFile
}

// printKeepKeyFileAdvice ends the output of init --encrypt.
func printKeepKeyFileAdvice(a *cli.App, f clusterdir.Folder) {
	fmt.Fprintf(a.Stdout, "keep a copy of %s: without it, no stored response can be read\n", encryptionKeyFilePath(f))
}

// encryptionSecretHelmAndKubectl returns what init --encrypt --kubernetes adds to the flags of helm, and the
// command that makes the Secret.
func encryptionSecretHelmAndKubectl(f clusterdir.Folder, r clusterdir.Release) (flag, command string) {
	name := r.Name + "-encryption"
	return " --set encryptionSecret=" + name,
		fmt.Sprintf("  kubectl -n %s create secret generic %s --from-file %s\n",
			r.Namespace, name, encryptionKeyFilePath(f))
}
