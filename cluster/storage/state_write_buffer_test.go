package storage

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"

	"github.com/onced/onced/fsm"
)

// dumpKeysAndValues returns all that the state machine has in src.
func dumpKeysAndValues(src fsm.Source) map[string]string {
	all := map[string]string{}
	src.Scan(fsm.Span{From: []byte{kindPurge + 1}, To: []byte{0xff}}, func(key, value []byte) bool {
		all[string(key)] = string(value)
		return true
	})
	return all
}

func TestWriteBufferChangesAreVisibleToEveryRead(t *testing.T) {
	t.Parallel()
	set := func(key, value string) fsm.Change { return fsm.Change{Key: []byte(key), Value: []byte(value)} }
	for name, read := range map[string]func(*diskState, *vfs.MemFS) map[string]string{
		"get": func(s *diskState, _ *vfs.MemFS) map[string]string {
			all := map[string]string{}
			for _, key := range []string{"changed", "deleted", "empty"} {
				if value, ok := s.Get([]byte(key), nil); ok {
					all[key] = string(value)
				}
			}
			return all
		},
		"scan": func(s *diskState, _ *vfs.MemFS) map[string]string { return dumpKeysAndValues(s) },
		"view": func(s *diskState, _ *vfs.MemFS) map[string]string {
			view := s.Freeze()
			defer view.Release()
			s.Commit([]fsm.Change{set("too late", "1")})
			return dumpKeysAndValues(view)
		},
		"flush and power cut": func(s *diskState, disk *vfs.MemFS) map[string]string {
			must(t, s.Flush())
			after := mustOpenDiskState(t, disk.CrashClone(vfs.CrashCloneCfg{}))
			defer after.Close()
			return dumpKeysAndValues(after)
		},
		"range deletion": func(s *diskState, _ *vfs.MemFS) map[string]string {
			s.Commit([]fsm.Change{set("cleared", "1")})
			s.Commit([]fsm.Change{set("changed", "2")}, fsm.Span{From: []byte("c"), To: []byte("d")})
			return dumpKeysAndValues(s)
		},
		"purge": func(s *diskState, _ *vfs.MemFS) map[string]string {
			s.Commit(nil, fsm.Span{From: []byte("c"), To: []byte("d")})
			s.Commit([]fsm.Change{set("changed", "2")})
			must(t, s.purge(t.Context()))
			return dumpKeysAndValues(s)
		},
	} {
		disk := vfs.NewCrashableMem()
		s := mustOpenDiskState(t, disk)
		s.Commit([]fsm.Change{set("changed", "1"), set("deleted", "1")})
		s.commitWriteBuffer()
		s.Commit([]fsm.Change{set("changed", "2"), set("deleted", "2"), set("empty", "")})
		s.Commit([]fsm.Change{{Key: []byte("deleted")}})

		if got := read(s, disk); !maps.Equal(got, map[string]string{"changed": "2", "empty": ""}) {
			t.Errorf("%s after buffered writes: state = %q, want only changed=2, and empty without a value", name, got)
		}
		must(t, s.Close())
	}
}

// The indexes are in no hash and no snapshot, so only their keys show a lost deletion.
func TestWriteBufferGivesTheSameIndexesAsTheMemoryEngine(t *testing.T) {
	t.Parallel()
	s, memory := mustOpenDiskState(t, vfs.NewMem()), fsm.NewMemory()
	defer s.Close()
	m, twin := fsm.New(s), fsm.New(memory)
	g := randomEntryGenerator{rnd: rand.New(rand.NewPCG(1, 2)), now: 1_800_000_000_000_000, tokens: map[string]uint64{}}
	for i := range uint64(300) {
		e := g.nextEntry()
		for _, c := range e.Commands { // few keys, so that they meet in the buffer
			c.Key = fmt.Sprint("order-", i/4+g.rnd.Uint64N(8))
			c.Token = g.tokens[c.Namespace+c.Key]
		}
		g.rememberFencingTokens(twin.Apply(i+1, proto.CloneOf(e)))
		m.Apply(i+1, e)
		if i%10 == 9 && !maps.Equal(dumpKeysAndValues(s), dumpKeysAndValues(memory)) {
			t.Fatalf("after entry %d the keys or values on disk differ from those in memory", i+1)
		}
	}
}

func TestWriteBufferStaysBelowItsSizeLimit(t *testing.T) {
	t.Parallel()
	s := mustOpenDiskState(t, vfs.NewMem())
	defer s.Close()
	for range 30 {
		s.Commit([]fsm.Change{{Key: []byte("a"), Value: make([]byte, bufferBytes/10)}})
		if n := len(s.buffer.arena); n >= bufferBytes {
			t.Fatalf("the write buffer holds %d bytes, want fewer than %d", n, bufferBytes)
		}
	}
}

func TestWriteBufferFindsEveryKeyWhileItGrows(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(1, 2))
	var w writeBuffer
	want := map[string]string{}
	for i := range 300_000 { // so many that some keys have the same hash
		key := fmt.Sprint(rnd.IntN(400_000))
		earlier, known := want[key]
		if c := w.find([]byte(key)); (c != nil) != known || known && string(c.Value) != earlier {
			t.Fatalf("key %s in the write buffer = %+v, want the value %q", key, c, earlier)
		}
		want[key] = fmt.Sprint(i)
		w.put(fsm.Change{Key: []byte(key), Value: []byte(want[key])})
	}
	if len(w.changes) != len(want) {
		t.Errorf("the write buffer has %d changes for %d keys, want one for each", len(w.changes), len(want))
	}
}
