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

// threeNodes returns an archive in which each node has two bases and all segments.
func threeNodes(t *testing.T) *history {
	h := newHistory(t, 40)
	for i, node := range []string{"n1", "n2", "n3"} {
		h.node(node, uint64(3+i), 10, 20, uint64(25+i), 33, 40)
		h.base(node, uint64(19-i))
	}
	return h
}

// patiently scans and restores, and returns how many retries were reported.
func (h *history) patiently(ctx context.Context) (got Result, told int64, err error) {
	var causes atomic.Int64
	patience := RetryNotifier(func(error) { causes.Add(1) })
	clusters, err := patience.Scan(ctx, h, func(int64) {})
	if err == nil {
		job := NewJob(clusters[0])
		job.OnRetry = patience
		got, err = h.run(ctx, job)
	}
	return got, causes.Load(), err
}

func TestARestoreOutlastsTenMinutesWithoutItsBucket(t *testing.T) {
	t.Parallel()
	h := threeNodes(t)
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

				got, told, err := h.patiently(t.Context())
				if err != nil || got.Index != 40 || got.Base.Index != 19 || !ends.IsZero() && (told == 0 || time.Since(ends) > time.Minute) {
					t.Fatalf("outage of %q from call %d: restore = %+v, %v, with %d retries reported; "+
						"want index 40 from the base at 19, within a minute of the outage's end, and a report",
						failing, from, got, err, told)
				}
				for _, f := range h.base("n1", 19).Files {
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

func TestAPatientRestoreDoesNotWaitForWhatOtherNodesHave(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"/n1/", "/n1/bases/", "/n1/files/", "/n1/segments/"} {
		synctest.Test(t, func(t *testing.T) {
			h := threeNodes(t)
			h.SetHook(func(_ context.Context, _ targettest.Op, name string) error {
				if strings.Contains(name, failing) {
					return errSlowDown
				}
				return nil
			})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if got, _, err := h.patiently(ctx); err != nil || got.Index != 40 || len(got.Faults) == 0 {
				t.Errorf("restore while %s fails = %+v, %v; "+
					"want index 40 from the other nodes' copies, and the faults listed", failing, got, err)
			}
		})
	}
}

func TestPatienceEnds(t *testing.T) {
	t.Parallel()
	for want, harm := range map[string]func(*history){
		"permission denied":      func(h *history) { h.SetHook(targettest.Fail(fs.ErrPermission)) },
		"permission denied)":     func(h *history) { h.SetHook(targettest.Fail(fs.ErrPermission, targettest.Get)) },
		"deadline exceeded":      func(h *history) { h.SetHook(targettest.Fail(errSlowDown, targettest.Get)) },
		"lacks the entries 11 ":  func(h *history) { h.Remove(h.segment("n1", 11, 15).Name().String()) },
		"is damaged (its checks": func(h *history) { h.damage(h.segment("n1", 11, 15).Name()) },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHistory(t, 20)
			h.node("n1", 5, 10, 15, 20)
			harm(h)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if _, _, err := h.patiently(ctx); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("restore with retries and a lasting fault: err = %v, want %q", err, want)
			}
		})
	}
}
