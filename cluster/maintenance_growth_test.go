package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/internal/maintenance"
	"github.com/onced/onced/idem"
)

func TestTheStatusNamesANodeWhoseStateOutgrowsItsDisk(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		small := others[0]
		small.state.bytes.Store(300 << 20)
		small.setFreeSpace(500 << 20)
		warned := func() []idem.Warning {
			time.Sleep(2 * maintenance.GrowthCheckEvery)
			return slices.DeleteFunc(leader.node.Status(t.Context()).Warnings, func(w idem.Warning) bool { return w.Kind != "state_outgrows_disk" })
		}
		if got := warned(); len(got) > 0 {
			t.Fatalf("with space for the state twice, the warnings are %+v", got)
		}

		small.setFreeSpace(300 << 20)
		got := warned()
		if len(got) != 1 || got[0].Node != small.id {
			t.Fatalf("the warnings are %+v, want one of %s", got, small.id)
		}
		for _, remedy := range []string{"enlarge the disk", "onced ns forget NAME --before DATE", "--retention"} {
			if !strings.Contains(got[0].Remedy, remedy) {
				t.Errorf("the remedy is %q, want it to name %q", got[0].Remedy, remedy)
			}
		}

		small.setFreeSpace(500 << 20)
		if got := warned(); len(got) > 0 {
			t.Errorf("after the disk was enlarged, the warnings are %+v", got)
		}
	})
}

func TestANodeWarnsOfMoreRecordsThanItsKeyFilterCovers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		records, memoryLimit int64
		want                 bool
	}{
		{1e9, 0, false},
		{4e6, 1 << 20, false},
		{691e6, 5.3e9 * 4 / 5, false}, // as docs/run/sizing.md advises
		{190e6, 1 << 30 * 4 / 5, false},
		{200e6, 1 << 30 * 4 / 5, true},
	} {
		if got := maintenance.KeyFilterSizeWarnings(c.records, c.memoryLimit); (len(got) > 0) != c.want {
			t.Errorf("%d records in %d bytes: warnings = %+v, want some: %v", c.records, c.memoryLimit, got, c.want)
		}
		o := Config{MemoryLimit: c.memoryLimit}.storageOptions(nil, nil)
		if outgrown := c.records > int64(o.KeyFilterBytes); outgrown != c.want {
			t.Errorf("%d records in %d bytes: the storage allows a key filter of %d bytes", c.records, c.memoryLimit, o.KeyFilterBytes)
		}
	}
}
