package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/onced/onced/internal/archive/target/targettest"
)

var errSlowDown = errors.New("503 SlowDown")

// newThreeNodeArchive returns an archive in which each node has two bases and all segments.
func newThreeNodeArchive(t *testing.T) *archivedHistory {
	h := newHistoryWithEmptyArchive(t, 40)
	for i, node := range []string{"n1", "n2", "n3"} {
		h.archiveBaseAndSegments(node, uint64(3+i), 10, 20, uint64(25+i), 33, 40)
		h.archiveBase(node, uint64(19-i))
	}
	return h
}

// restoreAndCountRetries scans and restores, and returns how many retries were reported.
func (h *archivedHistory) restoreAndCountRetries(ctx context.Context) (got Result, retries int64, err error) {
	var causes atomic.Int64
	onRetry := RetryNotifier(func(error) { causes.Add(1) })
	clusters, err := onRetry.Scan(ctx, h, func(int64) {})
	if err == nil {
		job := NewJob(clusters[0])
		job.OnRetry = onRetry
		got, err = h.runRestoreAndCheckState(ctx, job)
	}
	return got, causes.Load(), err
}

func TestRestoreSurvivesATenMinuteBucketOutage(t *testing.T) {
	t.Parallel()
	h := newThreeNodeArchive(t)
	for _, failing := range []string{"", "/bases/", "/files/", "/segments/"} {
		for from := 1; ; from++ { // the call at which the outage begins
			var ends time.Time
			synctest.Test(t, func(t *testing.T) {
				var mu sync.Mutex
				calls, fetched := 0, map[string]int{}
				h.t = t
				h.SetHook(func(_ context.Context, _ targettest.Op, name string) error {
					mu.Lock()
					defer mu.Unlock()
					if strings.Contains(name, failing) {
						if calls++; calls == from {
							ends = time.Now().Add(10 * time.Minute)
						}
						if time.Now().Before(ends) {
							return errSlowDown
						}
					}
					if _, file, is := strings.Cut(name, "/files/"); is {
						fetched[file]++
					}
					return nil
				})

				got, retries, err := h.restoreAndCountRetries(t.Context())
				if err != nil || got.Index != 40 || got.Base.Index != 19 ||
					!ends.IsZero() && (retries == 0 || time.Since(ends) > time.Minute) {
					t.Fatalf("outage of %q from call %d: restore = %+v, %v, with %d retries reported; "+
						"want index 40 from the base at 19, within a minute of the outage's end, and a report",
						failing, from, got, err, retries)
				}
				for _, f := range h.archiveBase("n1", 19).Files {
					if fetched[f.SHA256] != 1 {
						t.Errorf("outage of %q from call %d: %s was fetched %d times, want once",
							failing, from, f.Name, fetched[f.SHA256])
					}
				}
			})
			if ends.IsZero() {
				break
			}
		}
	}
}

func TestRestoreUsesOtherNodesCopiesInsteadOfWaiting(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"/n1/", "/n1/bases/", "/n1/files/", "/n1/segments/"} {
		synctest.Test(t, func(t *testing.T) {
			h := newThreeNodeArchive(t)
			h.SetHook(func(_ context.Context, _ targettest.Op, name string) error {
				if strings.Contains(name, failing) {
					return errSlowDown
				}
				return nil
			})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if got, _, err := h.restoreAndCountRetries(ctx); err != nil || got.Index != 40 || len(got.Faults) == 0 {
				t.Errorf("restore while %s fails = %+v, %v; "+
					"want index 40 from the other nodes' copies, and the faults listed", failing, got, err)
			}
		})
	}
}

func TestRestoreStopsRetryingOnPermanentErrorsOrDeadline(t *testing.T) {
	t.Parallel()
	for want, harm := range map[string]func(*archivedHistory){
		"permission denied":      func(h *archivedHistory) { h.SetHook(targettest.Fail(fs.ErrPermission)) },
		"permission denied)":     func(h *archivedHistory) { h.SetHook(targettest.Fail(fs.ErrPermission, targettest.Get)) },
		"deadline exceeded":      func(h *archivedHistory) { h.SetHook(targettest.Fail(errSlowDown, targettest.Get)) },
		"lacks the entries 11 ":  func(h *archivedHistory) { h.Remove(h.archiveSegment("n1", 11, 15).Name().String()) },
		"is damaged (its checks": func(h *archivedHistory) { h.flipBitInObject(h.archiveSegment("n1", 11, 15).Name()) },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistoryWithEmptyArchive(t, 20)
			h.archiveBaseAndSegments("n1", 5, 10, 15, 20)
			harm(h)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if _, _, err := h.restoreAndCountRetries(ctx); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("restore with retries and a lasting fault: err = %v, want %q", err, want)
			}
		})
	}
}
