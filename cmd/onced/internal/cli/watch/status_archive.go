package watch

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// archiveStatusLine says how far a restore would reach, by the node whose part reaches furthest. It
// returns "" if no node that responds has an archive.
func archiveStatusLine(nodes []idem.NodeStatus) string {
	var writers []string
	var best idem.ArchiveStatus
	var lags []int64
	for _, n := range nodes {
		if n.Archive == nil {
			continue
		}
		writers = append(writers, n.ID)
		if n.Archive.Index > 0 {
			lags = append(lags, n.Archive.LagMs)
		}
		if n.Archive.Index > best.Index {
			best = *n.Archive
		}
	}
	if len(writers) == 0 {
		return ""
	}

	line := "Archive (written by " + strings.Join(writers, ", ") + "): "
	if best.Index == 0 {
		return line + "no base is known to be whole yet."
	}
	lost := "no decision"
	if lag := slices.Min(lags); lag > 0 {
		lost = cli.HumanDuration(time.Duration(lag)*time.Millisecond) + " of decisions"
	}
	return line + fmt.Sprintf("a restore would reach %s (index %d), and lose %s.",
		cli.TrimFractionalSeconds(best.Time), best.Index, lost)
}
