package backup

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func TestNewestPicksTheLatestIntactBackupInAFolder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	day := func(n int) fsm.Time { return fsm.TimeOf(time.Date(2026, 12, n, 0, 0, 0, 0, time.UTC)) }
	at := func(cluster string, index uint64, when fsm.Time) *fsm.Machine {
		m := fsm.New(fsm.NewMemory())
		m.Apply(index, &fsm.Entry{TimeUs: int64(when), Commands: []*fsm.Command{{Op: fsmpb.Op_OP_INIT, ClusterId: cluster}}})
		return m
	}
	write := func(name string, m *fsm.Machine, cut int) {
		t.Helper()
		var b bytes.Buffer
		if _, err := m.View().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), b.Bytes()[:b.Len()-cut], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(says string, skips ...string) {
		t.Helper()
		var skipped []string
		path, err := Newest(dir, func(path string, _ error) { skipped = append(skipped, filepath.Base(path)) })
		if err != nil {
			path = err.Error()
		}
		if !strings.Contains(path, says) || !slices.Equal(skipped, skips) {
			t.Errorf("newest backup or error = %q, skipped %v; want %q and %v", path, skipped, says, skips)
		}
	}
	want("there is no intact backup in " + dir)
	write("z.onced", at("c0ffee", 10, day(1)), 0)
	write("a.onced", at("c0ffee", 20, day(2)), 0)
	write(".unfinished.onced", at("c0ffee", 30, day(3)), 0)
	want("/a.onced")
	write("cut.onced", at("c0ffee", 30, day(3)), 1)
	want("/a.onced", "cut.onced")

	restored := at("c0ffee", 10, day(1))
	restored.FenceRestore(day(4), "beef", true)
	restored.Apply(11, &fsm.Entry{TimeUs: int64(day(4)), Commands: []*fsm.Command{{Op: fsmpb.Op_OP_TICK}}})
	write("restored.onced", restored, 0)
	want("/restored.onced")
	write("staging.onced", at("bad0", 99, day(5)), 0)
	want("unrelated clusters")
}
