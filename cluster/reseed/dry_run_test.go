package reseed

import (
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/encryption"
)

func TestNewClusterActivatesNoKeyThatItCannotOrShouldNotUse(t *testing.T) {
	t.Parallel()
	if got := (Outline{Level: fsm.EncryptionLevel - 1}).FirstEncryptionKey([]encryption.ID{1}); got != 0 {
		t.Errorf("below the feature level of encryption: key %v, want none", got)
	}
	rotated := Outline{Level: fsm.Level, EncryptionKey: 2, NeededKeys: []encryption.ID{1, 2}}
	if got := rotated.FirstEncryptionKey([]encryption.ID{1}); got != 0 {
		t.Errorf("with a key file from before the backup's rotation: key %v, want none", got)
	}
}
