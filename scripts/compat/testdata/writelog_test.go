package fsm

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
)

// fixtures.sh adds this to the tests of a release. It writes a log for each level. A
// line has the index, the entry, the state hash after it, and the answers.
func TestWriteLog(t *testing.T) {
	var out []byte
	for level := uint32(1); level <= Level; level++ {
		rnd := rand.New(rand.NewPCG(26, uint64(level)))
		g := newRig(t)
		for index := uint64(1); index <= 700; index++ {
			e := randomEntry(rnd, g)
			for _, c := range e.Commands {
				c.Level = min(c.Level, level)
			}
			out = fmt.Appendf(out, "%d %x ", index, encoded(t, e))
			results := g.m.Apply(index, e)
			out = fmt.Appendf(out, "%016x", g.m.StateHash())
			for _, r := range results {
				out = fmt.Appendf(out, ",%d%s", r.Outcome, r.Code)
			}
			out = append(out, '\n')
		}
		if g.m.Level() != level {
			t.Fatalf("the log never got to level %d", level)
		}
	}
	if err := os.WriteFile(os.Getenv("LOG_FILE"), out, 0o644); err != nil {
		t.Fatal(err)
	}
}
