package scenes

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/onced/onced/internal/lab/nodetest"
	"github.com/onced/onced/tools/bench/setup"
)

// newQuickRunner returns a runner as with --quick. The tests give it no limit, which would need root.
func newQuickRunner(t *testing.T) *runner {
	t.Helper()
	if testing.Short() {
		t.Skip("starts servers")
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRunner(setup.Options{
		Onced: nodetest.BuildOnced(t), Quick: true, Rounds: 1, For: 200 * time.Millisecond, Dir: t.TempDir(),
	}, root)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
