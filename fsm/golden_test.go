package fsm

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm/fsmpb"
)

// Earlier versions wrote the files in testdata. Files may only be added: a change
// that needs -update for an existing file breaks every log and backup in use.
var updateGolden = flag.Bool("update", false, "write golden files that are not there yet")

func readOrCreateGoldenFile(t *testing.T, name string, today []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	b, err := os.ReadFile(path)
	if os.IsNotExist(err) && *updateGolden {
		if err := os.WriteFile(path, today, 0o644); err != nil {
			t.Fatal(err)
		}
		return today
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGoldenEntries(t *testing.T) {
	for name, want := range sampleEntryPerOp() {
		today := mustEncodeEntry(t, want)
		b := readOrCreateGoldenFile(t, "entry_"+name+".bin", today)
		got, err := DecodeEntry(b)
		if err != nil || !proto.Equal(got, want) {
			t.Errorf("golden entry %s decodes to %v, %v; want %v", name, got, err, want)
		}
		if !bytes.Equal(b, today) {
			t.Errorf("the encoding of entry %s differs from its golden file", name)
		}
	}
}

func TestGoldenSnapshot(t *testing.T) {
	rich, later := populatedMachine(t), populatedMachine(t)
	later.putNamespace("default", &fsmpb.PolicyPatch{BirthLeadUs: proto.Int64(60_000_000)})
	later.backUpAndRestoreWithHold()
	later.mustApply(importCmd(importedOutcome("order-0000000z", verdictCommitted, "o1")))
	later.mustApply(redactCmd("order-0000000a"))
	kept, _ := machineWithReleasedRedrivableKey(t, keptEffectLevel, false)
	for name, m := range map[string]*Machine{
		"snapshot_3.bin": rich.m, "snapshot_3_restored.bin": later.m, "snapshot_3_kept_effect.bin": kept.m,
		"snapshot_3_encrypted.bin": machineWithRotatedEncryptionKey(t).m,
	} {
		today := snapshotOf(t, m)
		b := readOrCreateGoldenFile(t, name, today)
		got := loadSnapshot(t, b)
		if got.StateHash() != m.StateHash() {
			t.Errorf("%s restores to another state", name)
		}
		if !bytes.Equal(b, snapshotOf(t, got)) || !bytes.Equal(b, today) {
			t.Errorf("the snapshot differs from its golden file %s", name)
		}
		assertIndexesAndCountsConsistent(t, got)
	}
}

// A node opens the state that an earlier version has left on its disk: records, and
// everything beside them. New fields in a packed record once moved the fields after
// them, and every node of a rolling upgrade would have halted.
func TestGoldenState(t *testing.T) {
	assertStateMatchesGoldenFile(t, "state_2.bin", populatedMachine(t).m)
	assertStateMatchesGoldenFile(t, "state_2_encrypted.bin", machineWithRotatedEncryptionKey(t).m)
}

func assertStateMatchesGoldenFile(t *testing.T, name string, m *Machine) {
	everything := Span{[]byte{0}, []byte{0xff}}
	var today []byte
	m.store.engine.Scan(everything, func(key, value []byte) bool {
		today = protowire.AppendBytes(protowire.AppendBytes(today, key), value)
		return true
	})
	b := readOrCreateGoldenFile(t, name, today)
	if !bytes.Equal(b, today) {
		t.Errorf("the stored state differs from its golden file %s", name)
	}
	var changes []Change
	for len(b) > 0 {
		key, n := protowire.ConsumeBytes(b)
		value, more := protowire.ConsumeBytes(b[n:])
		b = b[n+more:]
		changes = append(changes, Change{key, value})
	}
	engine := NewMemory()
	engine.Commit(changes)
	got, ok, err := Open(engine)
	if err != nil || !ok || got.StateHash() != m.StateHash() || !bytes.Equal(snapshotOf(t, got), snapshotOf(t, m)) {
		t.Errorf("golden file %s does not open to the state that wrote it: error = %v", name, err)
	}
}
