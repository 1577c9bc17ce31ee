package scale

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// bulk is a number of records that are written straight into pebble's tables. Calls need
// hours for 100 million, and much of that goes into sorting them again and again. So the
// state machine gets their keys in order. A node checks them against the state hash when
// it starts.
type bulk int

// layers returns where each of three runs over the whole range of keys ends. Each lands in
// a level above the one before, as in a state that has grown.
func (b bulk) layers() []int { return []int{int(b) / 100 * 82, int(b) / 100 * 98, int(b)} }

// operation returns the operation that made record n.
func (b bulk) operation(n int) operation {
	from, to := 0, 0
	for _, to = range b.layers() {
		if n < to {
			break
		}
		from = to
	}
	step := math.MaxUint64 / uint64(to-from)
	return operationIn(n, uint64(n-from)*step, step)
}

// expired reports whether the response of record n has expired. Under the default policy that
// holds for seven records in eight.
func (b bulk) expired(n int) bool { return n < int(b)/8*7 }

// age returns how long ago record n was made. No response expires in the next twelve hours,
// and no record is removed.
func (b bulk) age(n int) time.Duration {
	const day = 24 * time.Hour
	later := 1 - float64(n)/float64(b) // the share of the records that are newer
	if b.expired(n) {
		return day + time.Duration(later*float64(6*day))
	}
	return time.Duration(later * float64(4*day))
}

// load adds the records to the state of a new node.
func (b bulk) load(ctx context.Context, n *node, say func(string, ...any)) (err error) {
	dir := filepath.Join(n.Data, storage.StateDir, "1")
	options := &pebble.Options{DisableWAL: true, ErrorIfNotExists: true, DisableAutomaticCompactions: true, Logger: silent{}}
	options.Levels[0] = pebble.LevelOptions{FilterPolicy: bloom.FilterPolicy(10), BlockSize: 16 << 10} // as a node has them
	options.L0StopWritesThreshold = math.MaxInt32                                                      // nothing would end the stop
	options.EnsureDefaults()
	db, err := pebble.Open(dir, options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	l := &loader{db: db, dir: dir, options: options.MakeWriterOptions(0, db.TableFormat())}
	m, _, err := fsm.Open(l)
	if err != nil {
		return err
	}
	w, made, now := writer{m: m}, 0, time.Now()
	for layer, end := range b.layers() {
		l.tableBytes = 32 << 20 >> layer
		for made < end && l.err == nil && ctx.Err() == nil {
			size := min(entrySize, end-made)
			if b.expired(made) && !b.expired(made+size) {
				size = 1 // an entry has records of one age
			}
			l.expired = b.expired(made)
			l.ok(w.commit(now.Add(-b.age(made)), size, func(i int) operation { return b.operation(made + i) }))
			if made += size; made%5_000_000 < size {
				say("large: made %s of %s records", sized(made-made%5_000_000), sized(int(b)))
			}
		}
		l.endLayer()
	}
	return errors.Join(l.err, ctx.Err(), db.Flush())
}

// loader is an fsm.Engine for new records that come in the order of their keys.
type loader struct {
	db         *pebble.DB
	dir        string
	options    sstable.WriterOptions
	tableBytes uint64
	tables     [256]*sstable.Writer // by the first byte of their keys
	expired    bool                 // a node would have removed the responses that come now
	err        error                // the first
}

// inBulk reports whether each record has a key of this kind: the record itself, its
// response, and its place in the order of removal.
func inBulk(key []byte) bool { return key[0] == 'r' || key[0] == 'b' || key[0] == 't' }

func (l *loader) ok(err error) bool {
	if l.err == nil {
		l.err = err
	}
	return l.err == nil
}

func (l *loader) Get(key, room []byte) ([]byte, bool) {
	if inBulk(key) {
		return room, false
	}
	value, closer, err := l.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) || !l.ok(err) {
		return room, false
	}
	defer closer.Close()
	return append(room, value...), true
}

func (l *loader) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	it, err := l.db.NewIter(&pebble.IterOptions{LowerBound: span.From, UpperBound: span.To})
	if !l.ok(err) {
		return
	}
	for more := it.First(); more && visit(it.Key(), it.Value()); {
		more = it.Next()
	}
	l.ok(it.Close())
}

func (l *loader) Commit(changes []fsm.Change, cleared ...fsm.Span) {
	for _, span := range cleared {
		if span.From[0] != 'b' { // expired responses were never written
			l.ok(l.db.DeleteRange(span.From, span.To, pebble.NoSync))
		}
	}
	for _, c := range changes {
		switch {
		case c.Value == nil && inBulk(c.Key):
			l.ok(errors.New("records that are made in bulk cannot be deleted meanwhile"))
		case c.Value == nil:
			l.ok(l.db.Delete(c.Key, pebble.NoSync))
		case c.Key[0] == 'b' && l.expired:
		case inBulk(c.Key):
			l.add(c)
		default:
			l.ok(l.db.Set(c.Key, c.Value, pebble.NoSync))
		}
	}
}

func (l *loader) endLayer() {
	for kind := range l.tables {
		l.ingest(byte(kind))
	}
}

func (l *loader) Freeze() fsm.Frozen { panic("a loader has no views") }

func (l *loader) path(kind byte) string { return filepath.Join(l.dir, "bulk-"+string(kind)) }

func (l *loader) add(c fsm.Change) {
	kind := c.Key[0]
	if l.tables[kind] == nil {
		f, err := vfs.Default.Create(l.path(kind), vfs.WriteCategoryUnspecified)
		if !l.ok(err) {
			return
		}
		l.tables[kind] = sstable.NewWriter(objstorageprovider.NewFileWritable(f), l.options)
	}
	if l.ok(l.tables[kind].Set(c.Key, c.Value)) && l.tables[kind].Raw().EstimatedSize() >= l.tableBytes {
		l.ingest(kind)
	}
}

// ingest gives pebble the open table of a kind, if there is one.
func (l *loader) ingest(kind byte) {
	if table := l.tables[kind]; table != nil && l.ok(table.Close()) {
		l.ok(l.db.Ingest(context.Background(), []string{l.path(kind)}))
	}
	l.tables[kind] = nil
}

// silent drops pebble's messages. Its errors are returned, too.
type silent struct{}

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}
func (silent) Fatalf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...)
	os.Exit(1)
}
