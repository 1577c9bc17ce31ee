package main

import (
	"strings"
	"testing"
)

func TestNewestDiskOfAConsistentMajorityIsChosen(t *testing.T) {
	for name, c := range map[string]struct {
		change func(n3 *disk)
		given  int
		lost   []string
		want   string // the winner, or a part of the error
	}{
		"all alike":                    {want: "n1"},
		"a longer log":                 {change: func(d *disk) { d.Last = position{3, 51} }, want: "n3"},
		"a longer log of a lower term": {change: func(d *disk) { d.Last = position{2, 90} }, want: "n1"},
		"a shorter log, a higher term": {change: func(d *disk) { d.Last = position{4, 40} }, want: "n3"},
		"a snapshot past the log":      {change: func(d *disk) { d.Snapshot, d.Last = position{3, 60}, position{2, 9} }, want: "n3"},
		"an old log past the snapshot": {change: func(d *disk) { d.Snapshot, d.Last, d.TermAtSnapshot = position{3, 60}, position{2, 90}, 2 }, want: "n3"},
		"a log after a sent snapshot":  {change: func(d *disk) { d.Snapshot, d.Last = position{3, 40}, position{3, 60} }, want: "n3"},
		"a node that got no entry":     {change: func(d *disk) { d.ClusterID, d.Last = "", position{1, 1} }, want: "n1"},
		"a lost minority":              {given: 2, lost: []string{"n3"}, want: "n1"},
		"a lost majority":              {given: 1, lost: []string{"n2", "n3"}, want: "may lack committed"},
		"a missing node":               {given: 2, want: "n3 is missing"},
		"lost and given":               {lost: []string{"n3"}, want: "named too"},
		"lost and unknown":             {lost: []string{"n4"}, want: "no such node"},
		"another cluster":              {change: func(d *disk) { d.ClusterID = "other" }, want: "different clusters"},
		"a copy":                       {change: func(d *disk) { d.NodeID = "n2" }, want: "both belong to node n2"},
		"an emptied disk":              {change: func(d *disk) { d.Instances["n3"] = "new" }, want: "different disks as n3"},
	} {
		members := []member{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}}
		var disks []disk
		for _, m := range members {
			disks = append(disks, disk{
				ClusterID: "c", NodeID: m.ID, Members: members,
				Instances: map[string]string{"n3": "first"}, Last: position{3, 50},
			})
		}
		if c.change != nil {
			c.change(&disks[2])
		}
		if c.given > 0 {
			disks = disks[:c.given]
		}

		refusal := strings.Contains(c.want, " ")
		got, err := chooseNewestDisk(disks, c.lost)
		if got.NodeID != c.want && (!refusal || err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: chosen node = %q, error = %v, want %s", name, got.NodeID, err, c.want)
		}
	}
}
