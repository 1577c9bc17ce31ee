// Package backup writes, checks and compares backups, and keeps a node's schedule of
// them. Restoring one is cluster.Reseed.
package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"

	"github.com/onced/onced/cluster/storage"
	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// Info describes an intact backup.
type Info struct {
	ClusterID  string       `json:"clusterId"`
	Index      uint64       `json:"index"`
	Time       string       `json:"time"` // log time
	Level      uint32       `json:"level"`
	Bytes      int64        `json:"bytes"`
	Records    int64        `json:"records"`
	Namespaces []*Namespace `json:"namespaces"`

	EncryptionKeys []string `json:"encryptionKeys,omitempty"` // the ids of the current key, and of those that its responses need
}

// Namespace counts records by their status at the time of the backup.
type Namespace struct {
	Name            string           `json:"name"`
	Records         map[string]int64 `json:"records"`
	OldestUncertain string           `json:"oldestUncertain,omitzero"`

	oldest fsm.Time
}

// String returns a summary in one line.
func (i *Info) String() string {
	records := "records"
	if i.Records == 1 {
		records = "record"
	}
	return fmt.Sprintf("index %d, log time %s, %d %s, %s", i.Index, i.Time, i.Records, records, sizeText(i.Bytes))
}

func sizeText(n int64) string {
	for _, unit := range []string{"bytes", "kB", "MB"} {
		if n < 10_000 {
			return fmt.Sprintf("%d %s", n, unit)
		}
		n /= 1000
	}
	return fmt.Sprintf("%d GB", n)
}

// Read reads a backup to its end. It returns an error unless all of it is as it
// was written. It may be compressed.
func Read(r io.Reader) (*Info, error) {
	var size countedBytes
	r, err := Unpack(io.TeeReader(r, &size))
	if err != nil {
		return nil, err
	}
	s, err := fsm.NewSnapshotReader(r)
	if err != nil {
		return nil, err
	}
	m := s.Machine()
	info := &Info{ClusterID: m.ClusterID(), Index: m.Index(), Time: idem.Timestamp(m.Now().Std()), Level: m.Level()}
	for _, k := range m.EncryptionKeys(m.Now()) {
		info.EncryptionKeys = append(info.EncryptionKeys, fmt.Sprintf("%016x", k.ID))
	}
	for {
		r, err := s.Next()
		if errors.Is(err, io.EOF) {
			info.Bytes = int64(size)
			return info, nil
		}
		if err != nil {
			return nil, err
		}
		info.Count(m, r)
	}
}

// Count adds a record of m. Records must come in the order of their namespaces.
func (i *Info) Count(m *fsm.Machine, r *fsm.Record) {
	i.Records++
	if n := len(i.Namespaces); n == 0 || i.Namespaces[n-1].Name != r.Namespace {
		i.Namespaces = append(i.Namespaces, &Namespace{Name: r.Namespace, Records: map[string]int64{}})
	}
	ns := i.Namespaces[len(i.Namespaces)-1]
	status, _, _ := m.ViewStatus(r, m.Moment())
	ns.Records[status]++
	if since := r.UncertainSince(); status == "uncertain" && (ns.oldest == 0 || since < ns.oldest) {
		ns.oldest, ns.OldestUncertain = since, idem.Timestamp(since.Std())
	}
}

type countedBytes int64

func (c *countedBytes) Write(b []byte) (int, error) {
	*c += countedBytes(len(b))
	return len(b), nil
}

// Write calls fill to write a backup to a temporary file, and reads it back. Only
// if the backup is intact does the file get its name, and replace any file that had it.
// pause is called before each read and write, and stops the backup by returning an
// error.
func Write(path string, c Compression, pause func() error, fill func(io.Writer) error) (*Info, error) {
	part, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithStaticPermissions(0o600))
	if err != nil {
		return nil, err
	}
	defer part.Cleanup()
	slow := &paused{file: part.File, pause: pause}
	if err := c.pack(slow, fill); err != nil {
		return nil, err
	}
	if err := part.Sync(); err != nil {
		return nil, err
	}
	if _, err := part.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	info, err := Read(slow)
	if err != nil {
		return nil, fmt.Errorf("backup verification failed for %s; check the disk: %w", filepath.Dir(path), err)
	}
	if err := part.CloseAtomicallyReplace(); err != nil {
		return nil, err
	}
	return info, storage.SyncDir(filepath.Dir(path))
}

// paused is a file that calls pause before each read and write. It is synced after
// every syncEach bytes, because one large sync at the end would block all other use of
// the disk.
type paused struct {
	file     *os.File
	pause    func() error
	unsynced int
}

const syncEach = 4 << 20

func (p *paused) Read(b []byte) (int, error) {
	if err := p.pause(); err != nil {
		return 0, err
	}
	return p.file.Read(b)
}

func (p *paused) Write(b []byte) (int, error) {
	if err := p.pause(); err != nil {
		return 0, err
	}
	n, err := p.file.Write(b)
	if p.unsynced += n; err == nil && p.unsynced >= syncEach {
		p.unsynced = 0
		err = p.file.Sync()
	}
	return n, err
}

// ReadFile is Read for a file.
func ReadFile(path string) (*Info, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(f)
}
