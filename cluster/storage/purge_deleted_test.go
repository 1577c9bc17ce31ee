package storage

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
	"github.com/onced/onced/internal/lab/nodetest"
)

// A day's responses expire at the rate at which new ones come, and a purge runs every 30 s.
func TestSteadyExpiryDoesNotRewriteTheState(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		namespaces int
		anyTTL     bool
	}{"one namespace": {1, false}, "ttls of every length": {1, true}, "five namespaces": {5, false}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := vfs.NewMem()
			s, err := openDiskState("state", stateOptions{FS: disk, Logger: slog.New(slog.DiscardHandler), Failed: func(err error) { panic(err) }})
			must(t, err)
			defer s.Close()
			defer s.pacer.suspendPacing()()

			m, random := fsm.New(s), rand.NewChaCha8([32]byte{})
			const records, day, step = 14_400, 24 * time.Hour, 6 * time.Second
			run := func(now, ttl time.Duration) []byte {
				ns, key, response := fmt.Sprint("ns-", m.RecordCount()%int64(c.namespaces)), fmt.Sprint(random.Uint64()), make([]byte, 1200)
				_, _ = random.Read(response)
				r := applyCommandAt(m, now, &fsm.Command{Op: fsmpb.Op_OP_RESERVE, Namespace: ns, Key: key, AttemptId: "a"})
				r = applyCommandAt(m, now, &fsm.Command{
					Op: fsmpb.Op_OP_COMMIT, Namespace: ns, Key: key, Token: r.Record.Token, OutcomeDigest: "d",
					Response: response, HasResponse: true, TtlUs: fsm.Micros(ttl),
				})
				if r.Outcome != fsm.OutcomeCommitted {
					t.Fatalf("the commit was rejected with %s (%s), want it committed", r.Code, r.Detail)
				}
				return response
			}

			for i := range c.namespaces {
				applyCommandAt(m, 0, &fsm.Command{Op: fsmpb.Op_OP_NAMESPACE_PUT, Namespace: fmt.Sprint("ns-", i)})
			}
			minutes := nodetest.Length(15, 120)
			expired, kept := run(0, time.Duration(minutes)*time.Minute-step), run(0, day)
			for i := range time.Duration(records) {
				run(0, (i+1)*step)
			}
			must(t, s.compactAll(t.Context()))

			written := func() uint64 { all := s.db.Metrics().Total(); return all.TableBytesCompacted + all.TableBytesFlushed }
			size, before := uint64(s.db.Metrics().Total().TablesSize), written()
			for now := step; now <= time.Duration(minutes)*time.Minute; now += step {
				ttl := day
				if c.anyTTL {
					ttl = step + time.Duration(random.Uint64()%uint64(day-step))
				}
				if run(now, ttl); now%(30*time.Second) == 0 {
					must(t, s.purge(t.Context()))
				}
			}

			each, tables := (written()-before)/uint64(minutes), s.db.Metrics().Total().TablesCount
			t.Logf("%d bytes written a minute for a state of %d, in %d tables", each, size, tables)
			if each > size*2/3 || tables > 120 {
				t.Errorf("purges write %d bytes a minute for a state of %d, and leave %d tables; "+
					"want at most two thirds of the state, and 120 tables", each, size, tables)
			}
			nodetest.Eventually(t, "the response that expired last has left the files", func() bool { return !stateFilesInFSContain(disk, expired) })
			if !stateFilesInFSContain(disk, kept) {
				t.Error("a response that has not expired is in no file")
			}
		})
	}
}

// stateFilesInFSContain reports whether a file of the state has a part of the response.
func stateFilesInFSContain(disk vfs.FS, response []byte) bool {
	names, _ := disk.List("state")
	return slices.ContainsFunc(names, func(name string) bool {
		f, err := disk.Open("state/" + name)
		if err != nil {
			return false // it was just deleted
		}
		defer f.Close()
		b, _ := io.ReadAll(f)
		return bytes.Contains(b, response[100:140])
	})
}
