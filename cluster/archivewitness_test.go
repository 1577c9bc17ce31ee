package cluster

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/onced/onced/internal/archive"
	"github.com/onced/onced/internal/archive/target/targettest"
)

// A snapshot of a whole machine takes the witness back too, but not the archive.
func TestTheArchiveKnowsAnOldCopy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var to targettest.Memory
	away := targettest.Fail(errors.New("the target is away"))
	halts := make(chan *HaltError, 8)
	run := func(data string, work func(*Node)) error {
		t.Helper()
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		n, err := Open(t.Context(), Config{
			NodeID: "n1", DataDir: filepath.Join(dir, data), Listener: l, Multiplier: 2,
			Archive: &archive.Settings{Target: &to}, OnHalt: func(e *HaltError) { halts <- e },
		})
		if err != nil {
			return err
		}
		work(n)
		return n.Close(t.Context())
	}
	archived := func(key string) func(*Node) {
		return func(n *Node) {
			to.SetHook(nil)
			settled(t, n, key)
			index := n.fsm.index()
			for end := time.Now().Add(time.Minute); n.archiver.writer.Status().Index < index; time.Sleep(20 * time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("%s is not archived: %+v", key, n.archiver.writer.Status())
				}
			}
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil || len(halts) > 0 {
			t.Fatalf("%v; halts: %d", err, len(halts))
		}
	}
	refused := func(data string) {
		t.Helper()
		if _, old := errors.AsType[*OldCopyError](run(data, func(*Node) {})); !old {
			t.Errorf("%s was not refused", data)
		}
	}
	must(run("data", archived("first-0001")))
	for _, snapshot := range []string{"early", "late"} {
		must(os.CopyFS(filepath.Join(dir, snapshot), os.DirFS(filepath.Join(dir, "data"))))
	}
	to.SetHook(away) // current data passes a late check, and the next start too
	must(run("data", archived("second-0001")))
	must(run("data", archived("third-0001")))
	before := to.Names("")

	refused("early")

	to.SetHook(away)
	must(run("late", func(n *Node) { // it gets further than the lost data
		for i := range 20 {
			settled(t, n, "other-000"+string(rune('a'+i)))
		}
	}))
	_ = run("late", func(*Node) {
		to.SetHook(nil)
		select {
		case halt := <-halts:
			if _, old := errors.AsType[*OldCopyError](halt.Err); !old {
				t.Errorf("the node halts with %v", halt)
			}
		case <-time.After(time.Minute):
			t.Error("the node goes on with old data")
		}
	})
	to.SetHook(away)
	refused("late")
	if after := to.Names(""); !slices.Equal(before, after) {
		t.Errorf("old data was archived:\n%v\n%v", before, after)
	}
}
