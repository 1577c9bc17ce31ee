package storage

import (
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
)

// slowReadFile takes as many milliseconds for a read as its offset says.
type slowReadFile struct{ vfs.File }

func (slowReadFile) ReadAt(_ []byte, at int64) (int, error) {
	time.Sleep(time.Duration(at) * time.Millisecond)
	return 0, io.EOF
}

func TestReadWatchdogReportsAStallOnlyIfNoReadFinishes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var stalls, exit atomic.Int32
		guard := diskWatchdog{stallAfter: defaultStallTimeout, stalls: &stalls, onDamage: func(err error) {
			halt, _ := errors.AsType[*HaltError](err)
			exit.Store(int32(halt.ExitCode))
		}}
		f := readWatchdogFile{slowReadFile{}, &readWatchdog{watchdog: guard}}
		read := func(d time.Duration) { _, _ = f.ReadAt(nil, d.Milliseconds()) }
		want := func(when string, wantStalls, wantExit int32) {
			t.Helper()
			if stalls.Load() != wantStalls || exit.Load() != wantExit {
				t.Errorf("%s: the read watchdog reports %d stalls and exit code %d, want %d and %d",
					when, stalls.Load(), exit.Load(), wantStalls, wantExit)
			}
		}

		go read(30 * time.Second)
		for range 10 {
			read(3 * time.Second)
			want("on a busy disk", 0, 0)
		}
		time.Sleep(time.Minute)
		want("on an idle disk", 0, 0)

		go read(6 * time.Second)
		time.Sleep(5 * time.Second) // a check at the very end of the read may see it either way
		want("in a long read", 1, 0)
		time.Sleep(2 * time.Second)
		want("after a long read", 0, 0)

		read(10 * time.Second)
		want("in a read that hangs", 1, ExitStalled)
	})
}

func TestLogAndStateAreReadThroughTheWatchdog(t *testing.T) {
	t.Parallel()
	s, err := Open(Options{
		Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), RaftLogger: hclog.NewNullLogger(),
		OnDamage: func(err error) { t.Errorf("a new store reports damage: %v", err) }, StallAfter: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for what, fs := range map[string]vfs.FS{"log": s.log.fs.FS, "state": s.States.options.FS} {
		if _, watched := fs.(readWatchdogFS); !watched {
			t.Errorf("the %s is read through %T, want readWatchdogFS, which notices hung reads", what, fs)
		}
	}
}
