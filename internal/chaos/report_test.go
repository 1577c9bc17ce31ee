package chaos

import (
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/internal/docblock"
)

// TestReliabilityIsWrittenByTheCommand checks that nobody has changed the results
// by hand.
func TestReliabilityIsWrittenByTheCommand(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile("../../docs/RELIABILITY.md")
	if err != nil {
		t.Fatal(err)
	}
	if names, err := docblock.Chaos.Check("../../docs/RELIABILITY.md"); err != nil || len(names) == 0 {
		t.Errorf("blocks %v: %v", names, err)
	}
	for _, f := range Faults() {
		if !strings.Contains(string(b), "`"+f.Name+"`") {
			t.Errorf("docs/RELIABILITY.md does not tell of the fault %s", f.Name)
		}
	}
}
