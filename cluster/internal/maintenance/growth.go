package maintenance

import (
	"context"
	"fmt"
	"time"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// How a node warns before its state outgrows its disk, and when it has outgrown its memory.

const (
	GrowthCheckEvery = 10 * time.Second
	// growthCheckPause is how many times as long as a check has taken the next one waits, if that is longer.
	growthCheckPause = 200

	day = 24 * time.Hour
	// A warning begins at growthNoticeDays and ends at growthAllClearDays, so that it does not
	// come and go with each compaction.
	growthNoticeDays   = 30
	growthAllClearDays = 40
)

// WatchGrowth posts the warnings about the size of the state.
func (d *Disk) WatchGrowth(ctx context.Context) {
	for pause := GrowthCheckEvery; sleep.For(ctx, pause) == nil; {
		began := time.Now()
		size := d.Store.StateSize()
		if size.Tables == 0 {
			continue // it is in memory, or tiny
		}

		var survey *fsm.GrowthSurvey
		var records int64
		d.State.Read(func(m *fsm.Machine) { survey, records = m.SurveyGrowth(), m.RecordCount() })
		growth := survey.Forecast(float64(size.Responses), func() bool { return ctx.Err() != nil })

		disk := diskGrowthWarnings(d.Host.DiskSpace(), size, growth, d.outgrowsDisk.Load())
		d.outgrowsDisk.Store(len(disk) > 0)
		d.Host.SetWarnings("growth", append(disk, KeyFilterSizeWarnings(records, d.MemoryLimit)...)...)
		pause = max(GrowthCheckEvery, growthCheckPause*time.Since(began))
	}
}

// growthForecast is what diskGrowthWarnings needs of fsm.Growth.
type growthForecast interface {
	BytesAddedIn(time.Duration) float64
	Fastest(time.Duration) string
}

// diskGrowthWarnings returns a warning if the disk will soon not hold the state twice. A node that
// catches up from a snapshot keeps its old state until it has the new one.
func diskGrowthWarnings(space storage.Space, size storage.StateSize, growth growthForecast, warned bool) []idem.Warning {
	usable := float64(space.Free) + float64(size.Files) - float64(space.Reserve())
	if usable <= 0 {
		return nil // the state is not the cause, and the disk has a warning of its own
	}
	stateIn := func(days int) float64 { return float64(size.Tables) + growth.BytesAddedIn(time.Duration(days)*day) }
	horizon := growthNoticeDays
	if warned {
		horizon = growthAllClearDays
	}
	if 2*stateIn(horizon) <= usable {
		return nil
	}

	days := 0
	for 2*stateIn(days) <= usable {
		days++
	}
	when := fmt.Sprintf("at the present growth, within %d days the disk will not hold", days)
	switch days {
	case 0:
		when = "the disk does not hold"
	case 1:
		when = "at the present growth, within a day the disk will not hold"
	}
	detail := fmt.Sprintf("%s the state twice, which the node needs to catch up after an absence. "+
		"The state has %s, will have about %s in %d days, and may have %s",
		when, formatGigabytes(stateIn(0)), formatGigabytes(stateIn(growthNoticeDays)), growthNoticeDays, formatGigabytes(usable/2))
	if name := growth.Fastest(growthNoticeDays * day); name != "" {
		detail += ". The namespace " + name + " grows most"
	}
	return []idem.Warning{{
		Kind: "state_outgrows_disk", Summary: "the state outgrows the disk", Detail: detail,
		Remedy: "enlarge the disk. Or let old keys run again: remove them with \"onced ns forget NAME --before DATE\", " +
			"or set a retention with \"onced ns set NAME --keep-forever=false --retention DURATION\". " +
			"See docs/repair/alerts.md#oncedstateoutgrowsdisk",
	}}
}

// formatGigabytes gives about three digits, and never an exponent.
func formatGigabytes(bytes float64) string {
	gb := bytes / 1e9
	switch {
	case gb >= 100:
		return fmt.Sprintf("%.0f GB", gb)
	case gb >= 1:
		return fmt.Sprintf("%.3g GB", gb)
	}
	return fmt.Sprintf("%.3f GB", gb)
}
