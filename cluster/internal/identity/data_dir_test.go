package identity

import (
	"testing"

	"github.com/onced/onced/cluster/storage"
)

// A node that has started before does not start on an emptied log: it has forgotten its votes.
func TestAnInitialisedNodeRefusesAnEmptyLog(t *testing.T) {
	t.Parallel()
	id := Identity{NodeID: "n1", Initialised: true}
	assertHaltError(t, CheckRaftStateNotLost(id, false), storage.ExitRefused, "Put the old disk back")
	if err := CheckRaftStateNotLost(id, true); err != nil {
		t.Error(err)
	}
}
