package scale

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/bench"
	"github.com/onced/onced/tools/bench/table"
)

// archiveUnderLoad saturates three empty nodes with an archive and three without, alternately. All have
// TLS and tokens. After its turn, the cluster with the archive is destroyed under load.
func (r *runner) archiveUnderLoad(ctx context.Context) error {
	var pairs pairedTurns
	var losses, logged []float64
	length := r.turnLength * 2 / 5
	for round := range 2 * r.Rounds {
		var with, without turnResult
		turns := []func() error{
			func() (err error) {
				without, err = r.measureWithoutArchive(ctx, length)
				return err
			},
			func() (err error) {
				var lost archiveLoss
				with, lost, err = r.measureArchiveLoss(ctx, length)
				losses, logged = append(losses, lost.time.Seconds()), append(logged, lost.archivedBytes)
				return err
			},
		}

		if round%2 == 1 {
			slices.Reverse(turns)
		}
		for _, take := range turns {
			if err := take(); err != nil {
				return err
			}
		}
		pairs.add(r, with, without)
	}

	ratios := pairs.ratios()
	r.table.add("peak rate with an archive in a directory, against without", table.Median(ratios), times,
		fmt.Sprintf("%s against %s; %d rounds: %s", withUnit(medianOf(pairs.old, turnResult.rate), perSecond),
			withUnit(medianOf(pairs.empty, turnResult.rate), perSecond),
			len(ratios), table.Range(ratios)))
	r.table.add("bytes that a node archives for an operation, without bases", table.Median(logged), whole, "")
	r.table.add("decisions lost when all nodes and disks vanish under load", slices.Max(losses), seconds,
		fmt.Sprintf("the worst of %d; the median is %s", len(losses), withUnit(table.Median(losses), seconds)))
	return nil
}

// measureWithoutArchive measures the peak rate of three nodes without an archive.
func (r *runner) measureWithoutArchive(ctx context.Context, length time.Duration) (turnResult, error) {
	c, err := r.startSecureCluster(ctx)
	if err != nil {
		return turnResult{}, err
	}
	t, err := c.measureTurn(ctx, callNewKey, r.warmup, endAfter(length))
	return t, errors.Join(err, r.removeCluster(c))
}

// archiveLoss is what a restore after the end of all nodes has shown.
type archiveLoss struct {
	time          time.Duration // from the first acknowledged outcome that is missing to the end
	archivedBytes float64       // of one node, for each operation that was restored
}

// acknowledgedKeys has the operations of which callers were told that they are committed.
type acknowledgedKeys struct {
	mu   sync.Mutex
	keys []string
	at   []time.Time
}

func (a *acknowledgedKeys) callNewKey(ctx context.Context, c *client.Client) error {
	o := freshOperation(0)
	if err := o.call(ctx, c, 1); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.keys, a.at = append(a.keys, o.key), append(a.at, time.Now())
	return nil
}

// measureArchiveLoss measures the peak rate of three nodes with an archive. Then it kills them all
// under load, deletes their data, and restores the archive.
func (r *runner) measureArchiveLoss(ctx context.Context, length time.Duration) (t turnResult, lost archiveLoss, err error) {
	archive := filepath.Join(r.Dir, "archive-under-load")
	defer os.RemoveAll(archive)
	c, err := r.startSecureCluster(ctx, "--archive", archive)
	if err != nil {
		return t, lost, err
	}
	for _, n := range c.Members {
		if _, err := awaitLogged(ctx, n, baseArchived); err != nil {
			return t, lost, err
		}
	}

	if t, err = c.measureTurn(ctx, callNewKey, r.warmup, endAfter(length)); err != nil {
		return t, lost, err
	}

	var acks acknowledgedKeys
	var ended time.Time
	_, err = c.runUnderLoad(ctx, bench.Load{Clients: saturatingClients}, acks.callNewKey, func(ctx context.Context) error {
		err := pause(ctx, 3*time.Second+rand.N(time.Second)) // so the end falls anywhere between two segments
		ended = time.Now()
		return errors.Join(err, c.signal(syscall.SIGKILL))
	}, client.WithSettleTimeout(time.Second), client.WithLogger(slog.New(slog.DiscardHandler))) // no node will respond again
	if err := errors.Join(err, r.removeCluster(c)); err != nil {
		return t, lost, err
	}

	if c, _, err = r.restoreNode(ctx, r.Onced, archive); err != nil {
		return t, lost, err
	}
	missing, records, err := firstMissingKey(c.Members[0].Data, acks.keys)
	if err != nil {
		return t, lost, err
	}
	if missing == 0 {
		return t, lost, fmt.Errorf("the restore lacks all of the last %s",
			ended.Sub(acks.at[0]).Round(time.Millisecond))
	}
	if missing > 0 {
		lost.time = max(0, ended.Sub(acks.at[missing]))
	}

	bytes, err := bytesIn(archive)
	lost.archivedBytes = bytes / 3 / float64(records)
	return t, lost, errors.Join(err, r.removeCluster(c))
}

// firstMissingKey returns the position of the first key that is not committed in a data directory,
// or -1, and the number of its records.
func firstMissingKey(dir string, keys []string) (position int, records int64, err error) {
	s, err := openOffline(dir, func(err error) { panic(err) })
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	m, err := s.OpenState()
	if err != nil {
		return 0, 0, err
	}
	position = slices.IndexFunc(keys, func(key string) bool {
		record, found := m.Record(fsm.DefaultNamespace, key)
		return !found || record.Status != fsm.Committed
	})
	return position, m.RecordCount(), nil
}
