package backup

import (
	"fmt"
	"sync"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/fsguard"
)

// scheduleHealth is how the latest backups went.
type scheduleHealth struct {
	mu               sync.Mutex
	lastSuccess      time.Time // when the last backup was written, or the schedule began; zero: it has not
	failure          error     // of the last attempt that had a majority
	lastEarlyRemoval time.Time // when a backup was last removed early

	took         time.Duration // the last backup that was written
	lastProgress time.Time     // when the running backup last wrote or read; zero: none runs
}

func (h *scheduleHealth) recordResult(failure error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failure = failure
	if failure == nil {
		h.lastSuccess = time.Now()
	}
}

func (h *scheduleHealth) recordLowSpaceRemoval() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastEarlyRemoval = time.Now()
}

func (h *scheduleHealth) recordProgress(at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastProgress = at
}

// lastProgressUnixSeconds returns the metric that holds back the alert for a long backup. An attempt
// after a failure does not count, or backups that always fail at their end would never alert.
func (h *scheduleHealth) lastProgressUnixSeconds() float64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lastProgress.IsZero() || h.failure != nil {
		return 0
	}
	return float64(h.lastProgress.Unix())
}

// recordDurationAndWarn stores how long a backup took, and warns if that was longer than the interval.
func (s *Schedule) recordDurationAndWarn(took, pause time.Duration) {
	s.health.mu.Lock()
	s.health.took = took
	s.health.mu.Unlock()
	if took > s.Every {
		s.log.Warn("a backup takes longer than --backup-every: the next begins after a pause",
			"took", took.Round(time.Second), "pause", pause.Round(time.Second))
	}
}

// Warnings returns what an operator must know about the backups. It reads no disk.
func (s *Schedule) Warnings() []idem.Warning {
	h := &s.health
	h.mu.Lock()
	defer h.mu.Unlock()

	recently := 3*s.Every + max(15*time.Minute, 2*h.took) // a large backup takes hours
	var warnings []idem.Warning
	fail := idem.Warning{
		Kind:    "backups_fail",
		Summary: "backups fail",
		Remedy:  "make sure that " + s.Dir + " is writable, responds, and has free space for two backups and 256 MiB",
	}
	switch hangs := s.guard.Overdue(fsguard.DefaultLimit); {
	case hangs != nil:
		fail.Detail = hangs.Error()
		warnings = append(warnings, fail)
	case h.failure != nil:
		fail.Detail = h.failure.Error()
		warnings = append(warnings, fail)
	case !h.lastSuccess.IsZero() && time.Since(h.lastSuccess) > recently && time.Since(h.lastProgress) > 15*time.Minute:
		fail.Detail = fmt.Sprintf("none has been finished since %s", h.lastSuccess.UTC().Format(time.RFC3339))
		warnings = append(warnings, fail)
	}

	if !h.lastEarlyRemoval.IsZero() && time.Since(h.lastEarlyRemoval) < recently {
		warnings = append(warnings, idem.Warning{
			Kind: "backups_give_way", Summary: "old backups are deleted early",
			Detail: fmt.Sprintf("the disk of %s has too little free space for %d backups", s.Dir, s.Keep),
			Remedy: "enlarge that disk, lower --backup-keep, or set --backup-compression zstd",
		})
	}
	return warnings
}
