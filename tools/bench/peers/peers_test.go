package peers

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/onced/onced/tools/bench/setup"
)

func TestAPartThatFailsDoesNotStopTheOthers(t *testing.T) {
	o := setup.Options{Onced: "missing", Systems: []string{nameOnced}, JSON: filepath.Join(t.TempDir(), "raw.json"), Dir: t.TempDir()}
	err := Run(t.Context(), o, []string{"guard", "apart"})
	for _, part := range []string{"guard", "apart"} {
		if err == nil || !strings.Contains(err.Error(), "the part "+part+" failed") {
			t.Errorf("run without a binary of onced: error = %v, want one that says that the part %s failed", err, part)
		}
	}
}
