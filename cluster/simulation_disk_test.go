package cluster

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
)

// simStateDisk holds the state of a simulated node. The first read of a key after a start takes
// time, so other calls and entries get between a read ahead and what it was for.
type simStateDisk struct {
	cached         sync.Map     // of keys
	delay          atomic.Int64 // of a first read, in nanoseconds
	readsUnderLock atomic.Int64 // first reads of records and responses with the state machine's lock
	bytes          atomic.Uint64
	scanGate       atomic.Value // a channel; scans of views wait until it is closed
}

func newSimStateDisk() *simStateDisk {
	d := &simStateDisk{}
	d.delay.Store(int64(3 * time.Millisecond))
	return d
}

func (d *simStateDisk) withSlowFirstReads(e fsm.Engine) fsm.Engine { return slowFirstReadEngine{e, d} }

type slowFirstReadEngine struct {
	fsm.Engine
	disk *simStateDisk
}

func (s slowFirstReadEngine) Bytes() uint64 { return s.disk.bytes.Load() }

func (s slowFirstReadEngine) Get(key, room []byte) ([]byte, bool) {
	if _, cached := s.disk.cached.Load(string(key)); !cached && (key[0] == 'r' || key[0] == 'b') {
		if calledByStateMachine() {
			s.disk.readsUnderLock.Add(1) // virtual time would stand still while others wait for the lock
		} else {
			time.Sleep(time.Duration(s.disk.delay.Load()))
		}
		s.disk.cached.Store(string(key), true)
	}
	return s.Engine.Get(key, room)
}

func (s slowFirstReadEngine) Freeze() fsm.Frozen { return slowFirstReadView{s.Engine.Freeze(), s.disk} }

type slowFirstReadView struct {
	fsm.Frozen
	disk *simStateDisk
}

func (v slowFirstReadView) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	if wait, ok := v.disk.scanGate.Load().(chan struct{}); ok {
		<-wait
	}
	v.Frozen.Scan(span, visit)
}

func calledByStateMachine() bool {
	var callers [12]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if found := strings.Contains(frame.Function, "fsm.(*recordStore)"); found || !more {
			return found
		}
	}
}
