package storage

import (
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/fsm"
)

// markerOnlySnapshotStore is a store with a snapshot that stands for the state in the engine.
type markerOnlySnapshotStore struct{ raft.SnapshotStore }

func (markerOnlySnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return &raft.SnapshotMeta{ID: id, Index: 7}, io.NopCloser(strings.NewReader(markerContent)), nil
}

// A node that installs 20 million records needs minutes after the last byte. Were the
// log behind the snapshot deleted meanwhile, it would need another snapshot, for ever.
func TestLogIsKeptUntilTheReceiverInstallsTheSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fsm.New(fsm.NewMemory())
		s := &currentStateSnapshotStore{SnapshotStore: markerOnlySnapshotStore{}, view: m.View, sizes: new(logSizeTracker)}
		_, r, err := s.Open("any")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, r); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Hour) // the other node works on it
		if got := s.firstIndexTransfersNeed(); got != 7 {
			t.Errorf("while the receiver installs the snapshot, the log is kept from index %d, want 7", got)
		}

		r.(*Transfer).Installed(func() uint64 { return 0 })
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(transferLogTimeout / 2)
		if got := s.firstIndexTransfersNeed(); got != 7 {
			t.Errorf("right after the receiver installed the snapshot, the log is kept from index %d, want 7", got)
		}

		time.Sleep(transferLogTimeout)
		if got := s.firstIndexTransfersNeed(); got != math.MaxUint64 {
			t.Errorf("long after the snapshot was installed, the log is still kept from index %d, want it released",
				got)
		}
	})
}
