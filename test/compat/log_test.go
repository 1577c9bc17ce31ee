package compat

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/onced/onced/fsm"
)

// Nodes of two versions apply the same log. A rule that changes at a released level
// would give them different states.
func TestLogOfAReleaseAppliesToTheSameState(t *testing.T) {
	forEachRelease(t, release.opensWithoutMigration, func(t *testing.T, r release) {
		file := must(os.Open("testdata/" + r.commit + ".log.gz"))(t)
		defer file.Close()

		var m *fsm.Machine
		for line := range strings.Lines(string(must(io.ReadAll(must(gzip.NewReader(file))(t)))(t))) {
			var index uint64
			var encoded []byte
			var want string
			must(fmt.Sscanf(line, "%d %x %s", &index, &encoded, &want))(t)
			if index == 1 {
				m = fsm.New(fsm.NewMemory())
			}

			entry := must(fsm.DecodeEntry(encoded))(t)
			results := m.Apply(index, entry)
			got := fmt.Sprintf("%016x", m.StateHash())
			for _, result := range results {
				got += fmt.Sprintf(",%d%s", result.Outcome, result.Code)
			}
			if got != want {
				t.Fatalf("entry %d at level %d gives %s, want the release's %s: a new rule needs a new level\n%v",
					index, m.Level(), got, want, entry)
			}
		}
		if m == nil {
			t.Fatal("the log is empty")
		}
	})
}
