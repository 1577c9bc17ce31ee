package rollback

import (
	"testing"

	"github.com/onced/onced/cluster/internal/identity"
)

// hostBeforeRaft is a node that has not started raft, and can do nothing else.
type hostBeforeRaft struct{ Host }

func (hostBeforeRaft) RaftStarted() bool { return false }

// A node that joins a single one knows only that member at first. They may share a backup directory.
func TestNewerBackupsAreNotTakenForARollbackOfAJoiningNode(t *testing.T) {
	t.Parallel()
	c := &Checker{
		host: hostBeforeRaft{},
		cfg:  Config{BackedUp: 1000},
		id:   identity.InMemory(identity.Identity{NodeID: "n2", Initialised: true, Joining: true, Joined: 1001, Members: []identity.Member{{ID: "n1"}}}),
	}
	if err := c.openWitnesses(t.Context()); err != nil {
		t.Error(err)
	}
}
