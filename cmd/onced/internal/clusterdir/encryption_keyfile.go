package clusterdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/onced/onced/internal/encryption"
)

// KeyFile is the name of the file with the encryption keys, in the cluster's folder and in
// that of each node. Pods get theirs from a Secret.
const KeyFile = "encryption.keys"

const keyFileSetting = "# Keep this file off the disks of the data and the backups.\nencryption-key-file = \"" + KeyFile + "\"\n"

// newEncryptionKeyFile returns the text of a key file with one random key.
func newEncryptionKeyFile(now time.Time) []byte {
	return []byte("# The encryption keys of one onced cluster. See: onced encryption --help\n" + encryption.NewKey().Line(now))
}

// readEncryptionKeyFile returns the text of the cluster's key file, or nil if it has none.
func (f Folder) readEncryptionKeyFile() ([]byte, error) {
	name := filepath.Join(string(f), KeyFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, newFailedError(err)
	}
	if _, err := encryption.Parse(text); err != nil {
		return nil, invalidArgumentf("%s: %v", name, err)
	}
	return text, nil
}

// addEncryptionKeyFile adds a copy of the key file, which may be nil, to the files of a node, and
// names it in the node's onced.toml. That file must be in files already. prefix is the node's
// folder.
func (a NodeAddress) addEncryptionKeyFile(files map[string][]byte, prefix string, keys []byte) {
	if keys != nil && !a.IsPod() {
		files[prefix+KeyFile] = keys
		files[prefix+"onced.toml"] = append(files[prefix+"onced.toml"], keyFileSetting...)
	}
}
