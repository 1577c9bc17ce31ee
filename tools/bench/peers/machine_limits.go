package peers

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
)

// machineLimit is a limit of the machine itself, which no server can exceed.
type machineLimit struct {
	Name      string  `json:"name"`
	P50       float64 `json:"p50Ms"`
	CPU       float64 `json:"cpuUs"`                 // per call, of this process, or of the server if there is one
	ClientCPU float64 `json:"clientCpuUs,omitempty"` // per call, if there is a server
	Rate      float64 `json:"perSecond"`
}

// preallocatedSyncName names the limit F, which is the unit in which a reserve is measured.
const preallocatedSyncName = "F: write 4 KiB into preallocated space, fdatasync"

// measureMachineLimits measures all limits in dir, each for about the given time.
func measureMachineLimits(ctx context.Context, dir string, length time.Duration) ([]machineLimit, error) {
	dir, err := os.MkdirTemp(dir, "floor")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	var limits []machineLimit
	for _, f := range []func(context.Context, string, time.Duration) (machineLimit, error){
		measurePreallocatedSync, measureAppendSync, measureBoltOnePut, measureBoltManyPuts, measureHTTPEcho,
	} {
		l, err := f(ctx, dir, length)
		if err != nil {
			return nil, err
		}
		limits = append(limits, l)
	}
	return limits, nil
}

// measureRepeatedly calls f repeatedly, without concurrency, and measures the calls.
func measureRepeatedly(ctx context.Context, name string, length time.Duration, f func(i int) error) (machineLimit, error) {
	var took []time.Duration
	began, cpu := time.Now(), ownCPU()
	for time.Since(began) < length {
		if err := ctx.Err(); err != nil {
			return machineLimit{}, err
		}
		at := time.Now()
		if err := f(len(took)); err != nil {
			return machineLimit{}, fmt.Errorf("%s: %w", name, err)
		}
		took = append(took, time.Since(at))
	}
	n := float64(len(took))
	rate := n / time.Since(began).Seconds()
	slices.Sort(took)
	return machineLimit{
		Name: name, P50: took[len(took)/2].Seconds() * 1e3, Rate: rate,
		CPU: (ownCPU() - cpu).Seconds() * 1e6 / n,
	}, nil
}

// ownCPU returns the processor time of this process.
func ownCPU() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func measurePreallocatedSync(ctx context.Context, dir string, length time.Duration) (machineLimit, error) {
	const size, page = 64 << 20, 4096
	file, err := os.Create(filepath.Join(dir, "preallocated"))
	if err != nil {
		return machineLimit{}, err
	}
	defer file.Close()

	// The space is written and not only allocated: the first write to allocated space
	// also changes the file system's journal.
	zeros := make([]byte, 1<<20)
	for range size / len(zeros) {
		if _, err := file.Write(zeros); err != nil {
			return machineLimit{}, err
		}
	}
	if err := file.Sync(); err != nil {
		return machineLimit{}, err
	}

	body := make([]byte, page)
	return measureRepeatedly(ctx, preallocatedSyncName, length, func(i int) error {
		body[0]++
		if _, err := file.WriteAt(body, int64(i*page%size)); err != nil {
			return err
		}
		return syncData(file)
	})
}

func measureAppendSync(ctx context.Context, dir string, length time.Duration) (machineLimit, error) {
	file, err := os.Create(filepath.Join(dir, "appended"))
	if err != nil {
		return machineLimit{}, err
	}
	defer file.Close()
	body := make([]byte, 256)
	return measureRepeatedly(ctx, "append 256 bytes, fsync", length, func(int) error {
		if _, err := file.Write(body); err != nil {
			return err
		}
		return file.Sync()
	})
}

func measureBoltOnePut(ctx context.Context, dir string, length time.Duration) (machineLimit, error) {
	return measureBoltPuts(ctx, dir, length, 1)
}

func measureBoltManyPuts(ctx context.Context, dir string, length time.Duration) (machineLimit, error) {
	return measureBoltPuts(ctx, dir, length, 512)
}

// measureBoltPuts commits puts in the same way as the node's log store: with rising keys, and
// without writing the list of free pages.
func measureBoltPuts(ctx context.Context, dir string, length time.Duration, puts int) (machineLimit, error) {
	db, err := bbolt.Open(filepath.Join(dir, fmt.Sprintf("bolt%d", puts)), 0o600, &bbolt.Options{
		NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
	})
	if err != nil {
		return machineLimit{}, err
	}
	defer db.Close()

	value := make([]byte, 256)
	bucket := []byte("log")
	err = db.Update(func(tx *bbolt.Tx) error { _, err := tx.CreateBucket(bucket); return err })
	if err != nil {
		return machineLimit{}, err
	}

	next := 0
	name := fmt.Sprintf("bbolt, commit of %d puts", puts)
	if puts == 1 {
		name = "bbolt, commit of 1 put"
	}
	return measureRepeatedly(ctx, name, length, func(int) error {
		return db.Update(func(tx *bbolt.Tx) error {
			b := tx.Bucket(bucket)
			for range puts {
				next++
				if err := b.Put(fmt.Appendf(nil, "%08x", next), value); err != nil {
					return err
				}
			}
			return nil
		})
	})
}
