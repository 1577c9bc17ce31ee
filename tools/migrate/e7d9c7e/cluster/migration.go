//go:build migration

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// openStopped opens a data directory with all the checks of a start.
func openStopped(dir string) (identity, *storage, error) {
	id, err := readIdentity(filepath.Join(dir, identityFile))
	if err != nil {
		return id, nil, fmt.Errorf("%s: %w", identityFile, err)
	}
	cfg := Config{NodeID: id.NodeID, DataDir: dir, LogStore: id.LogStore, diskStall: time.Hour}
	s, err := openStorage(cfg, hclog.NewNullLogger(), func(err error) { log.Fatal(err) })
	if err != nil {
		return id, nil, err
	}
	has, err := s.hasState()
	if err != nil {
		return id, nil, err
	}
	return id, s, checkState(id, has)
}

// Describe writes what tools/migrate calls a disk, as JSON.
func Describe(dir string, to io.Writer) error {
	id, s, err := openStopped(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	var snapshot, last struct{ Term, Index uint64 }
	snapshots, err := s.snaps.List()
	if err != nil {
		return err
	}
	if len(snapshots) > 0 {
		snapshot.Term, snapshot.Index = snapshots[0].Term, snapshots[0].Index
	}
	if last.Index, err = s.logs.LastIndex(); err != nil {
		return err
	}
	if last.Term, err = s.termAt(last.Index); err != nil {
		return err
	}
	atSnapshot, err := s.termAt(snapshot.Index)
	if err != nil {
		return err
	}
	return json.NewEncoder(to).Encode(map[string]any{
		"ClusterID": id.ClusterID, "NodeID": id.NodeID, "Instances": id.Instances, "Members": id.Members,
		"Snapshot": snapshot, "Last": last, "TermAtSnapshot": atSnapshot,
	})
}

// termAt returns the term of a log entry, or 0 if there is none.
func (s *storage) termAt(index uint64) (uint64, error) {
	if index == 0 {
		return 0, nil
	}
	var l raft.Log
	err := s.logs.GetLog(index, &l)
	if errors.Is(err, raft.ErrLogNotFound) {
		return 0, nil
	}
	return l.Term, err
}

// Export applies the log up to index to the newest snapshot, and writes the state.
func Export(dir string, index uint64, file string) error {
	_, s, err := openStopped(dir)
	if err != nil {
		return err
	}
	defer s.Close()
	var halt *HaltError
	a := newAdapter(func(e *HaltError) { halt = e })
	snapshots, err := s.snaps.List()
	if err != nil {
		return err
	}
	next := uint64(1)
	if len(snapshots) > 0 {
		_, state, err := s.snaps.Open(snapshots[0].ID)
		if err != nil {
			return err
		}
		if err := a.Restore(state); err != nil {
			return err
		}
		next = snapshots[0].Index + 1
	}
	for ; next <= index; next++ {
		var l raft.Log
		if err := s.logs.GetLog(next, &l); err != nil {
			return fmt.Errorf("log entry %d: %w", next, err)
		}
		if l.Type == raft.LogCommand {
			a.Apply(&l)
		}
		if halt != nil {
			return halt
		}
	}
	if a.machine.ClusterID() == "" {
		return errors.New("this cluster has never decided anything: start the new version on empty directories")
	}
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = a.machine.View().WriteTo(out)
	return errors.Join(err, out.Close())
}
