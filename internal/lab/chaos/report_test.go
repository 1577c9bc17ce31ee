package chaos

import (
	"testing"

	"github.com/onced/onced/internal/lab/docblock"
)

// TestReliabilityIsWrittenByTheCommand checks that nobody has changed the results
// by hand.
func TestReliabilityIsWrittenByTheCommand(t *testing.T) {
	t.Parallel()
	if names, err := docblock.Chaos.Check("../../../docs/RELIABILITY.md"); err != nil || len(names) == 0 {
		t.Errorf("blocks %v: %v", names, err)
	}
}
