// Package keychoice decides which encryption key of a node's key file the cluster makes current. Its functions are pure.
package keychoice

import (
	"slices"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/encryption"
)

// OfNewCluster returns the key that a founded, restored or recovered cluster makes current
// with its first entry, or 0 if it keeps what its data has. inFile are the keys of the node's key file.
//
// A backup may be from before a rotation, so a restored cluster takes the last key of the file. A
// recovered one has seen every rotation, and takes that key only if encryption is off.
func OfNewCluster(
	inFile []encryption.ID, current encryption.ID, needed []fsm.EncryptionKey, level uint32, restored bool,
) encryption.ID {
	switch {
	case len(inFile) == 0 || level < fsm.EncryptionLevel:
		return 0
	case current == 0:
		return inFile[len(inFile)-1]
	case restored:
		return ToActivate(inFile, current, needed)
	}
	return 0
}

// ToActivate returns the last key of a file if another is current, or else 0. It also
// returns 0 for a file that has only missed a rotation, which has a warning of its own.
func ToActivate(inFile []encryption.ID, current encryption.ID, needed []fsm.EncryptionKey) encryption.ID {
	if current == 0 || len(inFile) == 0 {
		return 0
	}
	last := inFile[len(inFile)-1]
	wasCurrent := slices.ContainsFunc(needed, func(k fsm.EncryptionKey) bool { return encryption.ID(k.ID) == last })
	if last == current || wasCurrent && !slices.Contains(inFile, current) {
		return 0
	}
	return last
}
