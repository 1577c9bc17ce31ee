package maintenance

import (
	"strings"
	"testing"
	"time"

	"github.com/onced/onced/cluster/storage"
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
