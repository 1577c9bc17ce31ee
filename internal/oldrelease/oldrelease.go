// Package oldrelease recognises the data directories of release e7d9c7e, which only
// scripts/migrate.sh can read. It changes nothing in them.
package oldrelease

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
)

// Marker is the content of identity.json during a migration. No version starts on it.
const Marker = "scripts/migrate.sh has not finished with this directory. Run it again.\n"

// Check returns an error that names the script if dir needs it.
func Check(dir string) error {
	switch {
	case Migrating(dir):
		return fmt.Errorf("the migration of %s is not finished: run scripts/migrate.sh again, with the same directories", dir)
	case HasOldData(dir):
		return fmt.Errorf("%s has data of release e7d9c7e, which must be converted first; nothing was changed. "+
			"Stop all nodes, and run in a clone of onced, with the directories of all: "+
			"scripts/migrate.sh DIR... (tools/migrate/README.md)", dir)
	}
	return nil
}

// Migrating reports whether a migration of dir has begun and not ended.
func Migrating(dir string) bool {
	b, _ := os.ReadFile(filepath.Join(dir, "identity.json"))
	return string(b) == Marker
}

// HasOldData reports whether e7d9c7e wrote dir: only that release stored the term under a
// key of its own. Folders prove nothing, because 946f7a5 made its own before it refused
// such data. A file that is damaged or in use gives false.
func HasOldData(dir string) (old bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }() // bbolt panics on damage
	db, err := bbolt.Open(filepath.Join(dir, "raft.db"), 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Millisecond})
	if err != nil {
		return false
	}
	defer db.Close()
	_ = db.View(func(tx *bbolt.Tx) error {
		settings := tx.Bucket([]byte("conf"))
		old = settings != nil && settings.Get([]byte("CurrentTerm")) != nil
		return nil
	})
	return old
}
