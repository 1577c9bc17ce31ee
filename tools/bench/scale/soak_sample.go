package scale

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/onced/onced/internal/archive"
)

// soakSample is one sample of the part life.
type soakSample struct {
	Seconds float64 // since the load began
	Kept    float64 // keys that were committed in the namespace that keeps them
	Nodes   [ageNodes]nodeSample
}

// nodeSample is what one node has at a moment. Sizes are in MB.
type nodeSample struct {
	Resident, Heap, Objects float64
	Goroutines, Files       float64
	State, Log, Disk        float64
	Archive                 float64
	Records, KeptRecords    float64 // of the two namespaces
	Processor               float64 // seconds

	// These show that its maintenance cycles run.
	Collected, Snapshot, Backup float64 // the times of the last ones
	EraseLag                    float64
	OldestBase, NewestBase      string
}

// errNoSample is the error of a node that runs and has not responded, as on an overloaded machine.
var errNoSample = errors.New("a sample is left out")

// sampleNodes measures the nodes, whose archive is the directory archived.
func (c *cluster) sampleNodes(ctx context.Context, m *soakSample, archived string) (err error) {
	for i := 0; i < len(c.Members) && err == nil; i++ {
		m.Nodes[i], err = c.sampleNode(ctx, c.Members[i], archived)
	}
	return err
}

func (c *cluster) sampleNode(ctx context.Context, n *node, archived string) (r nodeSample, err error) {
	m, err := c.scrape(ctx, n)
	if err != nil {
		return r, cmp.Or(n.Ended(), ctx.Err(), fmt.Errorf("%w: %w", errNoSample, err))
	}

	gauge := func(name string) float64 {
		if m[name] == nil { // its line would be flat
			err = errors.Join(err, errors.New("a node has no metric "+name))
		}
		return m.sum(name)
	}
	r = nodeSample{
		Resident:    gauge("process_resident_memory_bytes") / 1e6,
		Heap:        gauge("go_memstats_heap_alloc_bytes") / 1e6,
		Objects:     gauge("go_memstats_heap_objects"),
		Goroutines:  gauge("go_goroutines"),
		Files:       gauge("process_open_fds"),
		State:       gauge("onced_state_bytes") / 1e6,
		Log:         gauge("onced_log_bytes") / 1e6,
		Records:     m.sumInNamespace("onced_records", shortNamespace),
		KeptRecords: m.sumInNamespace("onced_records", keptNamespace),
		Processor:   gauge("process_cpu_seconds_total"),
		Collected:   gauge("go_memstats_last_gc_time_seconds"),
		Snapshot:    gauge("onced_snapshot_timestamp_seconds"),
		EraseLag:    gauge("onced_erase_lag_seconds"),
		Backup:      gauge("onced_backup_last_success_seconds"),
	}
	return r, errors.Join(err, r.readFiles(n, archived))
}

func (s *nodeSample) readFiles(n *node, archived string) error {
	text, err := os.ReadFile(filepath.Join(n.Data, "identity.json"))
	if err != nil {
		return err
	}
	var file struct {
		Identity archive.Owner
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return err
	}

	own := filepath.Join(archived, file.Identity.ClusterID, file.Identity.Instance)
	bases, _ := os.ReadDir(filepath.Join(own, string(archive.KindBase))) // missing before the first base
	for _, base := range bases {
		if strings.HasPrefix(base.Name(), "0") { // others are still being written
			s.NewestBase = base.Name()
			if s.OldestBase == "" {
				s.OldestBase = base.Name()
			}
		}
	}

	if s.Archive, err = megabytesBelow(own); err != nil {
		return err
	}
	s.Disk, err = megabytesBelow(filepath.Dir(n.Data)) // with the backups
	return err
}

// megabytesBelow returns the size of all files below dir, which may come and go meanwhile.
func megabytesBelow(dir string) (size float64, err error) {
	err = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			size += float64(info.Size()) / 1e6
		}
		return err
	})
	return size, err
}
