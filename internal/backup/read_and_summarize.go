// Package backup writes, checks and compares backups, and keeps a node's schedule of
// them. Package reseed restores one.
package backup

import (
	"errors"
	"fmt"
	"io"
	"os"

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
	return fmt.Sprintf("index %d, log time %s, %d %s, %s", i.Index, i.Time, i.Records, records, SizeText(i.Bytes))
}

// SizeText returns a number of bytes in a unit that people can read.
func SizeText(n int64) string {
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
	var size byteCounter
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

type byteCounter int64

func (c *byteCounter) Write(b []byte) (int, error) {
	*c += byteCounter(len(b))
	return len(b), nil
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
