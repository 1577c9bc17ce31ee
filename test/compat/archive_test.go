package compat

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/onced/onced/cluster"
	"github.com/onced/onced/cluster/reseed"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/archive/restore"
	"github.com/onced/onced/internal/archive/target"
	"github.com/onced/onced/internal/encryption"
)

var saveArchive = flag.Bool("save-archive", false, "keep what TestArchiveOfThisVersionRestores writes as the fixture of this version's feature level")

// archiveExpectations is what the writer of a fixture knew about its archive.
type archiveExpectations struct {
	Hashes    map[uint64]string // of the state, at the base and at some entries after it
	Last      uint64
	Responses map[string]string // encrypted ones in clear, by their keys
}

// The archive of an earlier version restores to the states that its cluster had.
func TestArchiveOfEachFeatureLevelRestores(t *testing.T) {
	fixtures := must(filepath.Glob("testdata/archive-*.tar.gz"))(t)
	if len(fixtures) == 0 {
		t.Fatal("there is no fixture")
	}
	for _, fixture := range fixtures {
		t.Run(filepath.Base(fixture), func(t *testing.T) {
			dir := t.TempDir()
			mustRun(t, "tar", "-xzf", fixture, "-C", dir)
			assertArchiveRestores(t, dir)
		})
	}
}

func TestArchiveOfThisVersionRestores(t *testing.T) {
	dir := t.TempDir()
	writeArchive(t, dir)
	assertArchiveRestores(t, dir)
	if !*saveArchive || t.Failed() {
		return
	}
	fixture := fmt.Sprintf("testdata/archive-%d.tar.gz", fsm.Level)
	if _, err := os.Stat(fixture); err == nil && fsm.Level == fsm.ClosedLevel {
		t.Fatalf("%s is of a closed level, and is never made again", fixture)
	}
	mustRun(t, "tar", "-czf", fixture, "--owner=0", "--group=0", "-C", dir, ".")
}

func assertArchiveRestores(t *testing.T, dir string) {
	var want archiveExpectations
	must(0, json.Unmarshal(must(os.ReadFile(filepath.Join(dir, "archived.json")))(t), &want))(t)
	from := must(target.Open(filepath.Join(dir, "archive")))(t)
	c := must(restore.ChooseCluster(must(restore.Scan(t.Context(), from))(t), ""))(t)
	if faults := must(restore.NewJob(c).Verify(t.Context()))(t); len(faults) > 0 {
		t.Fatalf("verifying the archive found faults: %v", faults)
	}

	newSeeder := func() reseed.Seeder {
		return reseed.Seeder{DataDir: t.TempDir(), Now: c.End.Time.Std().Add(time.Minute), Logger: slog.New(slog.DiscardHandler), Rand: rand.Reader}
	}
	for index, hash := range want.Hashes {
		job := restore.NewJob(c)
		job.Until.Index = index
		got := must(newSeeder().TryArchive(t.Context(), job, func(*fsm.Machine) error { return nil }))(t)
		if fmt.Sprintf("%016x", got.StateHash) != hash {
			t.Errorf("index %d has the state hash %016x, and had %s: a new rule needs a new level", index, got.StateHash, hash)
		}
	}

	r := newSeeder()
	made, _, err := r.FromArchive(t.Context(), cluster.Member{ID: "n1", Address: "n1:4748"}, restore.NewJob(c))
	if err != nil || made.Index != want.Last || fmt.Sprintf("%016x", made.StateHash) != want.Hashes[want.Last] {
		t.Fatalf("restore from the archive = %+v, %v, want index %d and state hash %s",
			made, err, want.Last, want.Hashes[want.Last])
	}
	assertResponsesDecrypt(t, r, must(encryption.Open(filepath.Join(dir, "keys")))(t), want.Responses)
}

// assertResponsesDecrypt requires that a restored data directory has the responses under their old keys.
func assertResponsesDecrypt(t *testing.T, r reseed.Seeder, keys *encryption.Keyring, want map[string]string) {
	file := must(os.Create(filepath.Join(t.TempDir(), "backup")))(t)
	defer file.Close()
	must(0, r.Backup(file))(t)
	must(file.Seek(0, 0))(t)
	m := must(fsm.ReadSnapshot(file, fsm.NewMemory()))(t)
	for name, response := range want {
		record, found := m.Record("default", name)
		if !found {
			t.Fatalf("%s has no record after the restore", name)
		}
		record, _ = m.WithResponse(record)
		key, known := keys.Key(encryption.ID(record.EncryptionKey))
		if !known {
			t.Fatalf("the restored %s is not encrypted with a key of the fixture: %+v", name, record)
		}
		if got := must(key.Decrypt(encryptionBindingOf(record), record.Response))(t); string(got.Response) != response {
			t.Errorf("the restored response of %s decrypts to %q, want %q", name, got.Response, response)
		}
	}
}

func encryptionBindingOf(r *fsm.Record) encryption.Binding {
	return encryption.Binding{Namespace: r.Namespace, Key: r.Key, Token: r.Token, OutcomeDigest: "o"}
}
