package backup

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/cmd/onced/internal/server"
	"github.com/onced/onced/fsm"
)

// printEncryptionAfterRestore says what a restore or a recovery does to encryption.
func printEncryptionAfterRestore(a *cli.App, checker *server.RestoreChecker) {
	o := checker.Outline
	ring, fault := checker.Config.Keyring()
	current := cmp.Or(o.FirstEncryptionKey(ring.InFile()), o.EncryptionKey)
	if current == 0 {
		switch {
		case ring == nil && fault == nil:
		case o.Level < fsm.EncryptionLevel:
			fmt.Fprintln(a.Stdout, "Encryption is OFF in this data, whose feature level has none. "+
				"Before you open a namespace, run onced upgrade finish, and then: onced encryption activate")
		default:
			fmt.Fprintln(a.Stdout, "Encryption is OFF in this data, and these settings have no key. "+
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
	fmt.Fprintf(a.Stdout, "Encryption is on, with key %s.", current)
	if len(missing) > 0 {
		fmt.Fprintf(a.Stdout, " These settings LACK the keys %s: add them to the key file. "+
			"Without them no key runs again, but their responses are not replayed.", strings.Join(missing, ", "))
	}
	if !ring.Has(current) {
		fmt.Fprintf(a.Stdout, " Until it has key %s, the node is not ready, and grants no new key.", current)
	}
	fmt.Fprintln(a.Stdout)
}
