package main

import (
	"cmp"
	"fmt"
	"slices"
)

// position is a place in the Raft log.
type position struct{ Term, Index uint64 }

type member struct{ ID, Address string }

// disk is what the code of e7d9c7e says about a data directory.
type disk struct {
	ClusterID      string // empty if the node never learned it
	NodeID         string
	Instances      map[string]string // the disk by which it knows each node, itself too
	Members        []member
	Snapshot, Last position // of the newest snapshot, and of the last log entry
	TermAtSnapshot uint64   // of the log entry at the snapshot's index; 0: there is none

	dir  directory
	copy string // the folder that was read
}

// lastPosition returns how far the data goes. A log that does not continue the snapshot is left
// from before the node was sent that snapshot.
func (d disk) lastPosition() position {
	if d.Last.Index < d.Snapshot.Index || d.Last.Term < d.Snapshot.Term ||
		d.TermAtSnapshot != 0 && d.TermAtSnapshot != d.Snapshot.Term {
		return d.Snapshot
	}
	return d.Last
}

// chooseNewestDisk returns the disk that would win an election. Among a majority, that one has
// every committed entry.
func chooseNewestDisk(disks []disk, lost []string) (disk, error) {
	for i, a := range disks {
		for _, b := range disks[:i] {
			if err := checkSameCluster(b, a); err != nil {
				return disk{}, err
			}
		}
	}

	members := disks[0].Members
	for _, id := range lost {
		if !slices.ContainsFunc(members, func(m member) bool { return m.ID == id }) {
			return disk{}, fmt.Errorf("--lost %s: the cluster has no such node", id)
		}
	}
	if 2*len(disks) <= len(members) {
		return disk{}, fmt.Errorf("the cluster has %d nodes, and the data of %d may lack committed outcomes: "+
			"name the directories of all, or of a majority with --lost ID for the others", len(members), len(disks))
	}

	for _, m := range members {
		given := slices.ContainsFunc(disks, func(d disk) bool { return d.NodeID == m.ID })
		switch declaredLost := slices.Contains(lost, m.ID); {
		case given && declaredLost:
			return disk{}, fmt.Errorf("--lost %s: its directory is named too; leave out one of the two", m.ID)
		case !given && !declaredLost:
			return disk{}, fmt.Errorf("the directory of %s is missing: name it, or add --lost %[1]s if its data is gone", m.ID)
		}
	}

	return slices.MaxFunc(disks, func(a, b disk) int {
		return cmp.Or(cmp.Compare(a.lastPosition().Term, b.lastPosition().Term),
			cmp.Compare(a.lastPosition().Index, b.lastPosition().Index), cmp.Compare(b.NodeID, a.NodeID))
	}), nil
}

// checkSameCluster returns an error unless a and b are two nodes of one cluster.
func checkSameCluster(a, b disk) error {
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	switch {
	case differ(a.ClusterID, b.ClusterID), !slices.Equal(a.Members, b.Members):
		return fmt.Errorf("%s and %s belong to different clusters", a.dir, b.dir)
	case a.NodeID == b.NodeID:
		return fmt.Errorf("%s and %s both belong to node %s", a.dir, b.dir, a.NodeID)
	}
	for _, id := range []string{a.NodeID, b.NodeID} {
		if differ(a.Instances[id], b.Instances[id]) {
			return fmt.Errorf("%s and %s know different disks as %s: "+
				"if its directory was emptied, leave it out and add --lost %[3]s", a.dir, b.dir, id)
		}
	}
	return nil
}
