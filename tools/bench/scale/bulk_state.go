package scale

import (
	"context"
	"encoding/base64"
	endian "encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/onced/onced/client"
	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
)

// bulkState is a state whose records are written straight into pebble's tables. Calls need hours for
// 100 million, and much of that goes into sorting them again and again. So the state machine gets
// their keys in order. A node checks them against the state hash when it starts.
//
// It grows in steps. Each fills the next slice of the range of keys.
type bulkState struct {
	Thin  bool  // its records have a short key, and neither a response nor any digest
	Steps []int // the records of each

	dir string // a data directory on which no node runs
}

const (
	maxSteps   = 1 << 12
	sliceWidth = 1 << 52 // of the numbers that are the first eight bytes of a key
)

func (b *bulkState) records() (n int) {
	for _, records := range b.Steps {
		n += records
	}
	return n
}

// recordsPerStep returns the records of a step that gives tables of the usual sizes.
func (b *bulkState) recordsPerStep() int {
	if b.Thin {
		return 5_000_000
	}
	return 1_000_000
}

// layerSizes returns the records of three runs over the slice of a step. Each lands in a level above
// the one before, as in a state that has grown. The first has the seven records in eight whose
// responses have expired under the default policy.
func (b *bulkState) layerSizes(step int) []int {
	all := b.Steps[step]
	lowest, highest := all/8*7, all/64
	return []int{lowest, all - lowest - highest, highest}
}

// operation returns the operation that made record i of a layer with so many records.
func (b *bulkState) operation(step, layer, records, i int) operation {
	width := sliceWidth / uint64(records)
	from := uint64(step)*sliceWidth + uint64(i)*width
	if !b.Thin {
		return operationInKeyRange(step<<32|layer<<30|i, from, width)
	}
	key := endian.BigEndian.AppendUint64(make([]byte, 0, 8), from)[:5]
	key[4] = key[4]&^3 | byte(layer)
	// With the attempt id a record has over 50 bytes. A node's cache for the filters of its tables
	// goes by the bytes of the state, and would be too small for thinner records.
	attempt := endian.BigEndian.AppendUint64(make([]byte, 0, 16), rand.Uint64())
	attempt = endian.BigEndian.AppendUint64(attempt, rand.Uint64())
	return operation{key: hex.EncodeToString(key), attempt: base64.RawURLEncoding.EncodeToString(attempt)}
}

// callNewKey is the work of callers whose keys fall between those of the records.
func (b *bulkState) callNewKey(ctx context.Context, c *client.Client) error {
	return operationInKeyRange(rand.IntN(1<<53), 0, uint64(len(b.Steps))*sliceWidth-1).call(ctx, c, 1)
}

// callExpiredKey is the work of callers who repeat keys that have expired.
func (b *bulkState) callExpiredKey(ctx context.Context, c *client.Client) error {
	step := rand.IntN(len(b.Steps))
	records := b.layerSizes(step)[0]
	old := b.operation(step, 0, records, rand.IntN(records))
	err := old.call(ctx, c, 0)
	if errors.Is(err, client.ErrExpired) {
		return nil
	}
	return errors.Join(fmt.Errorf("the expired key %s was not refused", old.key), err)
}

// loadLastStep adds the records of the last step to the state.
func (b *bulkState) loadLastStep(ctx context.Context) (err error) {
	dir := filepath.Join(b.dir, storage.StateDir, "1")
	options := &pebble.Options{
		DisableWAL:                  true,
		ErrorIfNotExists:            true,
		DisableAutomaticCompactions: true,
		Logger:                      silentLogger{},
	}
	options.Levels[0] = pebble.LevelOptions{FilterPolicy: bloom.FilterPolicy(10), BlockSize: 16 << 10} // as a node has them
	// Without compactions, a write stall would never end.
	options.L0StopWritesThreshold = math.MaxInt32
	options.DisableTableStats = true
	options.EnsureDefaults()
	db, err := pebble.Open(dir, options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()

	l := &tableLoader{db: db, dir: dir, options: options.MakeWriterOptions(0, db.TableFormat())}
	m, _, err := fsm.Open(l)
	if err != nil {
		return err
	}

	w := stateWriter{m: m}
	step := len(b.Steps) - 1
	for layer, records := range b.layerSizes(step) {
		l.tableBytes = 64 << 20 >> layer
		l.expired = layer == 0
		ttl := defaultTTL
		if l.expired {
			ttl = time.Second
		}
		l.ok(w.setPolicy(time.Now(), ttl, defaultTTL+defaultRetention-ttl))

		for made := 0; made < records && l.ok(ctx.Err()); made += entrySize {
			l.ok(w.commitByCopying(time.Now(), min(entrySize, records-made),
				func(i int) operation { return b.operation(step, layer, records, made+i) }))
		}
		l.ok(w.apply(time.Now())) // saves the last of them
		l.endLayer()
	}
	return errors.Join(l.err, db.Flush())
}

// tableLoader is an fsm.Engine for new records that come in the order of their keys.
type tableLoader struct {
	db         *pebble.DB
	dir        string
	options    sstable.WriterOptions
	tableBytes uint64
	tables     [256]*sstable.Writer // by the first byte of their keys
	expired    bool                 // a node would have removed the responses that come now
	err        error                // the first
}

// isPerRecordKey reports whether each record has a key of this kind: the record itself, its
// response, and its place in the order of removal.
func isPerRecordKey(key []byte) bool { return key[0] == 'r' || key[0] == 'b' || key[0] == 't' }

func (l *tableLoader) ok(err error) bool {
	if l.err == nil {
		l.err = err
	}
	return l.err == nil
}

func (l *tableLoader) Get(key, buf []byte) ([]byte, bool) {
	if isPerRecordKey(key) {
		return buf, false
	}
	value, closer, err := l.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) || !l.ok(err) {
		return buf, false
	}
	defer closer.Close()
	return append(buf, value...), true
}

func (l *tableLoader) Scan(span fsm.Span, visit func(key, value []byte) bool) {
	it, err := l.db.NewIter(&pebble.IterOptions{LowerBound: span.From, UpperBound: span.To})
	if err != nil { // an earlier error must not leave the iterator open
		l.ok(err)
		return
	}
	for more := it.First(); more && visit(it.Key(), it.Value()); {
		more = it.Next()
	}
	l.ok(it.Close())
}

func (l *tableLoader) Commit(changes []fsm.Change, cleared ...fsm.Span) {
	for _, span := range cleared {
		if span.From[0] != 'b' { // expired responses were never written
			l.ok(l.db.DeleteRange(span.From, span.To, pebble.NoSync))
		}
	}
	for _, c := range changes {
		switch {
		case c.Value == nil && isPerRecordKey(c.Key):
			l.ok(errors.New("records that are made in bulk cannot be deleted meanwhile"))
		case c.Value == nil:
			l.ok(l.db.Delete(c.Key, pebble.NoSync))
		case c.Key[0] == 'b' && l.expired:
		case isPerRecordKey(c.Key):
			l.add(c)
		default:
			l.ok(l.db.Set(c.Key, c.Value, pebble.NoSync))
		}
	}
}

func (l *tableLoader) endLayer() {
	for kind := range l.tables {
		l.ingest(byte(kind))
	}
}

func (l *tableLoader) Freeze() fsm.Frozen { panic("a loader has no views") }

func (l *tableLoader) path(kind byte) string { return filepath.Join(l.dir, "bulk-"+string(kind)) }

func (l *tableLoader) add(c fsm.Change) {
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
func (l *tableLoader) ingest(kind byte) {
	if table := l.tables[kind]; table != nil && l.ok(table.Close()) {
		l.ok(l.db.Ingest(context.Background(), []string{l.path(kind)}))
	}
	l.tables[kind] = nil
}

// silentLogger drops pebble's messages. Its errors are returned, too.
type silentLogger struct{}

func (silentLogger) Infof(string, ...any) {}

func (silentLogger) Errorf(string, ...any) {}

func (silentLogger) Fatalf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...)
	os.Exit(1)
}
