package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/idem"
)

// bytesPerDay is a state that grows evenly.
type bytesPerDay float64

func (b bytesPerDay) BytesAddedIn(d time.Duration) float64 { return float64(b) * d.Hours() / 24 }
func (b bytesPerDay) Fastest(time.Duration) string         { return "shop" }

func TestANodeWarns30DaysBeforeItsDiskCannotHoldTheStateTwice(t *testing.T) {
	t.Parallel()
	const gb, reserve = 1e9, 1 << 30
	for _, c := range []struct {
		name            string
		state, incoming uint64 // on a disk of 200 GB and its reserve
		growth          bytesPerDay
		warned          bool
		want            string
	}{
		{"31 days left", 69 * gb, 0, gb, false, ""},
		{"30 days left", 70.5 * gb, 0, gb, false, "within 30 days"},
		{"hours left", 99.5 * gb, 0, gb, false, "within a day"},
		{"sizes have no exponent", 50_000, 0, 40 * gb, false, "has 0.000 GB, will have about 1200 GB in 30 days, and may have 100 GB"},
		{"too large without growth", 101 * gb, 0, 0, false, "the disk does not hold the state twice"},
		{"nearly too large without growth", 99 * gb, 0, 0, false, ""},
		{"a snapshot is on its way in", 60 * gb, 60 * gb, gb, false, ""},
		{"a compaction has won 5 days", 65.5 * gb, 0, gb, true, "within 35 days"},
		{"a remedy has won 11 days", 59 * gb, 0, gb, true, ""},
	} {
		size := storage.StateSize{Tables: c.state, Files: c.state + c.incoming}
		space := storage.Space{Total: 200*gb + reserve, Free: 200*gb + reserve - size.Files}
		got := diskGrowthWarnings(space, size, c.growth, c.warned)
		if (len(got) == 0) != (c.want == "") || len(got) > 0 && !strings.Contains(got[0].Detail, c.want) {
			t.Errorf("%s: warnings = %+v, want %q", c.name, got, c.want)
		}
	}
}

func TestTheStatusNamesANodeWhoseStateOutgrowsItsDisk(t *testing.T) {
	t.Parallel()
	withSimCluster(t, func(t *testing.T, s *simCluster) {
		leader, others := s.leaderAndFollowers()
		small := others[0]
		small.state.bytes.Store(300 << 20)
		small.setFreeSpace(500 << 20)
		warned := func() []idem.Warning {
			time.Sleep(2 * growthCheckEvery)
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
		if got := keyFilterSizeWarnings(c.records, c.memoryLimit); (len(got) > 0) != c.want {
			t.Errorf("%d records in %d bytes: warnings = %+v, want some: %v", c.records, c.memoryLimit, got, c.want)
		}
		o := Config{MemoryLimit: c.memoryLimit}.storageOptions(nil, nil)
		if outgrown := c.records > int64(o.KeyFilterBytes); outgrown != c.want {
			t.Errorf("%d records in %d bytes: the storage allows a key filter of %d bytes", c.records, c.memoryLimit, o.KeyFilterBytes)
		}
	}
}
