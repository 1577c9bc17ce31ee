package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// haltRecorder collects the errors that onDamage gets.
type haltRecorder struct {
	mu   sync.Mutex // guards errs
	errs []error
}

func (r *haltRecorder) add(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = append(r.errs, err)
}

func (r *haltRecorder) all() []error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]error(nil), r.errs...)
}

// assertHaltError checks for a *HaltError of one line with this code and text.
func assertHaltError(t *testing.T, err error, code int, what string) {
	t.Helper()
	var h *HaltError
	if !errors.As(err, &h) {
		t.Fatalf("err = %v, want the store to halt the node with %q", err, what)
	}
	if h.ExitCode != code || !strings.Contains(h.Error(), what) || strings.Contains(h.Error(), "\n") {
		t.Fatalf("the halt has exit code %d and message %q, want %d and one line with %q",
			h.ExitCode, h.Error(), code, what)
	}
}

func tryOpenStore(dir string, halts *haltRecorder) (*Store, error) {
	return Open(Options{Dir: dir, Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(), OnDamage: halts.add})
}

func mustOpenStore(t *testing.T, dir string) (*Store, *haltRecorder) {
	t.Helper()
	halts := &haltRecorder{}
	s, err := tryOpenStore(dir, halts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, halts
}

// openStoreWithState returns a store with a term and a state.
func openStoreWithState(t *testing.T, dir string) (*Store, *fsm.Machine) {
	t.Helper()
	s, _ := mustOpenStore(t, dir)
	must(t, s.Stable.SetUint64([]byte(keyTerm), 3))
	m, err := s.OpenState()
	must(t, err)
	return s, m
}

func mustCloseStore(t *testing.T, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func encodeCommitEntry(t *testing.T, name string) []byte {
	t.Helper()
	b, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{{Op: fsmpb.Op_OP_COMMIT, Namespace: "ns", Key: name}}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func commandEntry(t *testing.T, index uint64, c *fsm.Command) *raft.Log {
	data, err := fsm.EncodeEntry(&fsm.Entry{TimeUs: 1, Commands: []*fsm.Command{c}})
	must(t, err)
	return &raft.Log{Index: index, Term: 2, Data: data}
}

func appendLogEntries(t *testing.T, s raft.LogStore, first, last uint64) {
	t.Helper()
	var logs []*raft.Log
	for i := first; i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 2, Type: raft.LogCommand, Data: encodeCommitEntry(t, fmt.Sprintf("key-%08d", i))})
	}
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
}

// addEmptySnapshot makes an empty snapshot: raft has one before it compacts.
func addEmptySnapshot(t *testing.T, dir string, index uint64) {
	t.Helper()
	snaps, err := openFileSnapshotStore(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("n1")
	sink, err := snaps.Create(1, index, 2, raft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
}

func applyCommandAtTime(m *fsm.Machine, at time.Duration, c *fsm.Command) fsm.Result {
	return m.Apply(m.Index()+1, &fsm.Entry{TimeUs: fsm.Micros(time.Hour + at), Commands: []*fsm.Command{c}})[0]
}

// commitRandomResponse commits a key with a response that cannot be compressed.
func commitRandomResponse(m *fsm.Machine, ns, key string, size int) []byte {
	response := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(m.Index()), byte(m.Index() >> 8)}).Read(response)
	r := applyCommandAtTime(m, 0, &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: key, AttemptId: "a"})
	applyCommandAtTime(m, 0, &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: key, Token: r.Record.Token,
		OutcomeDigest: "d", Response: response, HasResponse: true,
	})
	return response
}

// stateFilesContainResponse reports whether the state of a closed store has a part of the response.
func stateFilesContainResponse(t *testing.T, dir string, response []byte) bool {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(dir, StateDir, "*", "*"))
	for _, name := range names {
		b, err := os.ReadFile(name)
		must(t, err)
		if bytes.Contains(b, response[100:140]) {
			return true
		}
	}
	return false
}
