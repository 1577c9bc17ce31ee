//go:build migration

package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

// SeedMigrated puts the state of a snapshot and an empty log into dir, and reads them
// back. It writes the identity that goes with them to newIdentity.
func SeedMigrated(snapshot, dir, oldIdentity, newIdentity string) error {
	id, err := readIdentity(oldIdentity)
	if err != nil {
		return err
	}
	state, err := os.Open(snapshot)
	if err != nil {
		return err
	}
	defer state.Close()
	offline := Reseed{Logger: slog.New(slog.DiscardHandler)}.offline
	written, read := sha256.New(), sha256.New()
	err = offline(dir, func(s *storage.Store) error {
		var m *fsm.Machine
		if err := s.States.Install(io.TeeReader(state, written), func(installed *fsm.Machine) { m = installed }); err != nil {
			return err
		}
		id.ClusterID, id.Initialised = m.ClusterID(), true
		id.rise(m.Level(), "946f7a5")
		id.follow(m.Nodes())
		id.Members = slices.DeleteFunc(id.Members, func(x Member) bool {
			return m.Node(x.ID).GetWish() == fsmpb.NodeWish_NODE_WISH_OUT
		})
		var members raft.Configuration
		for _, x := range id.Members {
			members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(x.ID), Address: raft.ServerAddress(x.Address)})
		}
		return s.Seed(m.Index(), members)
	})
	if err != nil {
		return err
	}
	err = offline(dir, func(s *storage.Store) error {
		m, err := s.OpenState()
		if err != nil {
			return err
		}
		view := m.View()
		defer view.Release()
		_, err = view.WriteTo(read)
		return err
	})
	if err != nil {
		return err
	}
	if !bytes.Equal(written.Sum(nil), read.Sum(nil)) {
		return errors.New("the state reads back differently from how it was written")
	}
	return writeIdentity(newIdentity, id)
}
