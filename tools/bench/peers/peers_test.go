package peers

import (
	"cmp"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/tools/bench/setup"
)

// TestMain serves the child that the part floor starts.
func TestMain(m *testing.M) {
	if slices.Contains(os.Args, EchoCommand) {
		log.Fatal(ServeEcho())
	}
	m.Run()
}

const benchmarkPage = "README.md"

func TestAPartThatFailsDoesNotStopTheOthers(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	text, err := os.ReadFile(benchmarkPage)
	if err := cmp.Or(err, os.WriteFile(page, text, 0o644)); err != nil {
		t.Fatal(err)
	}
	o := setup.Options{
		Onced:    "missing",
		Systems:  []string{nameOnced},
		Rounds:   1,
		For:      time.Second,
		Document: page,
		JSON:     page + ".json",
		Dir:      t.TempDir(),
	}
	if err := Run(t.Context(), o, []string{"guard", "floor"}); err == nil || !strings.Contains(err.Error(), "the part guard failed") {
		t.Errorf("run without a binary of onced: error = %v, want one that says that the part guard failed", err)
	}
	if after, _ := os.ReadFile(page); string(after) == string(text) {
		t.Error("the page is unchanged after the part guard failed, want the table of the part floor")
	}
}
