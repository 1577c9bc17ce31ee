package clock

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/onced/onced/cluster/internal/latest"
	"github.com/onced/onced/cluster/peerpb"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

const (
	largestLogTimeOffset = time.Minute // from the median wall clock, without a warning
	remindOfWaitEvery    = time.Minute
)

// Host is what a Watcher needs of its node.
type Host interface {
	IsLeader() bool
	CheckIsEstablishedLeader() error
	LeadersPong() *peerpb.Pong // nil unless another node leads and responds
	LastEntryTime() fsm.Time
	SetWarnings(source string, warnings ...idem.Warning)
}

// Watcher tells the operator when log time waits before a jump, and when it differs from the wall
// clocks. It changes no time: Log.NextTimestamp decides that.
type Watcher struct {
	host  Host
	clock *Log
	log   *slog.Logger

	// wait is that of this node, if it led. It is posted, so that the reply to a ping reads no log.
	wait latest.Value[clockWait]

	waitLoggedAt time.Time // zero: the leader does not wait
	warnedOf     string    // the kind of the present warning
}

// NewWatcher returns a watcher of clock, which does nothing until run is called.
func NewWatcher(host Host, clock *Log, log *slog.Logger) *Watcher {
	return &Watcher{host: host, clock: clock, log: log}
}

// WaitLeft returns how much longer this node would wait before a jump of log time, if it led.
func (w *Watcher) WaitLeft() time.Duration { return w.wait.Get().left }

// Run posts the wait and the warnings until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for every := sleep.FastTick; !sleep.UntilBoundary(ctx, every); {
		if anchored, _ := w.clock.IsAnchored(); anchored {
			w.wait.Set(clockWait{})
			every = time.Second
		} else {
			w.wait.Set(w.clock.waitBeforeFirstTimestamp(w.host.LastEntryTime()))
		}
		w.logWait(w.DescribeLeadersWait())
		w.warnIfLogTimeIsOff()
	}
}

// DescribeOwnWait describes the wait of this node if it leads, or returns "".
func (w *Watcher) DescribeOwnWait() string {
	if !w.host.IsLeader() || w.host.CheckIsEstablishedLeader() == nil {
		return ""
	}
	return w.wait.Get().describe()
}

// DescribeLeadersWait describes the wait of the leader, whichever node that is, or returns "".
func (w *Watcher) DescribeLeadersWait() string {
	if pong := w.host.LeadersPong(); pong != nil {
		return pong.ClockWait
	}
	return w.DescribeOwnWait()
}

func (w *Watcher) logWait(wait string) {
	switch {
	case wait == "":
		w.waitLoggedAt = time.Time{}
	case time.Since(w.waitLoggedAt) >= remindOfWaitEvery:
		w.waitLoggedAt = time.Now()
		w.log.Warn("no writes until the clocks can be trusted", "reason", wait)
	}
}

// warnIfLogTimeIsOff warns only on the leader, so that the status has the warning once.
func (w *Watcher) warnIfLogTimeIsOff() {
	logTime, median, known := w.clock.CompareWithWallClocks()
	if !known || !w.host.IsLeader() || logTime.Sub(median).Abs() <= largestLogTimeOffset {
		w.host.SetWarnings("clock")
		w.warnedOf = ""
		return
	}

	warning := newLogTimeWarning(logTime, median)
	w.host.SetWarnings("clock", warning)
	if warning.Kind != w.warnedOf {
		w.warnedOf = warning.Kind
		w.log.Warn(warning.Summary, "detail", warning.Detail, "remedy", warning.Remedy)
	}
}

// newLogTimeWarning has the remedies in the order that is safe: with wrong clocks, a restart forgets keys.
func newLogTimeWarning(logTime, median fsm.Time) idem.Warning {
	const (
		checkClocks = "first compare the clocks with a trusted source. If they are wrong, correct them, and restart no node. "
		runbook     = ": see docs/repair/alerts.md#oncedlogtimeoff"
	)
	difference := FormatDifference(logTime.Sub(median).Abs())
	agreeAt := median + steerDivisor*max(logTime-median, median-logTime)
	agree := agreeAt.Std().Format("2 January 2006 at 15:04 UTC")

	if logTime > median {
		return idem.Warning{
			Kind: "log_time_ahead", Summary: "log time is ahead of the clocks",
			Detail: fmt.Sprintf("it is %s ahead of their median. Without a restore, they will agree again on %s", difference, agree),
			Remedy: checkClocks + "If they are right, keys may have been forgotten. Copy the last backup from before " +
				"the jump of log time at once, because backups rotate. A restore brings its keys back" + runbook,
		}
	}
	return idem.Warning{
		Kind: "log_time_behind", Summary: "log time is behind the clocks",
		Detail: fmt.Sprintf("it is %s behind their median, and will catch up on %s", difference, agree),
		Remedy: checkClocks + "If they are right, stop all nodes together, and start them again. That ages every key by " +
			difference + " at once. So if retries may still come for keys that would then be forgotten, " +
			"first run onced ns set NAME --keep-forever, or do not stop" + runbook,
	}
}
