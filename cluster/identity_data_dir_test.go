package cluster

import (
	"testing"

	"github.com/onced/onced/cluster/storage"
)

// A node that has started before does not start on an emptied log: it has forgotten its votes.
func TestAnInitialisedNodeRefusesAnEmptyLog(t *testing.T) {
	t.Parallel()
	id := nodeIdentity{NodeID: "n1", Initialised: true}
	assertHaltError(t, checkRaftStateNotLost(id, false), storage.ExitRefused, "Put the old disk back")
	if err := checkRaftStateNotLost(id, true); err != nil {
		t.Error(err)
	}
}
