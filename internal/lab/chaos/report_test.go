package chaos

import (
	"testing"

	"github.com/onced/onced/internal/lab/docblock"
)

// TestResultTablesInDocsAreNotEditedByHand checks that nobody has changed the results
// by hand.
func TestResultTablesInDocsAreNotEditedByHand(t *testing.T) {
	t.Parallel()
	for _, page := range []string{"docs/chaos.md", "cmd/onced-chaos/README.md", "test/system/path/README.md"} {
		if names, err := docblock.Chaos.CheckUnedited("../../../" + page); err != nil || len(names) == 0 {
			t.Errorf("%s: generated blocks = %v, error = %v; want at least one, and none edited by hand", page, names, err)
		}
	}
}
