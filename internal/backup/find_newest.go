package backup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// backupHeader is what the header of a file in a folder says.
type backupHeader struct {
	path    string
	lineage string // the id of the cluster that was first founded
	at      fsm.Time
	index   uint64
}

// Newest returns the path of the newest intact backup in a folder. It looks at the files that
// have ".onced" in their names, and goes by their content. It calls skip for each that it
// cannot use. It refuses to choose between clusters that have nothing to do with each other.
func Newest(dir string, skip func(path string, why error)) (string, error) {
	found, err := listBackupsNewestFirst(dir, skip)
	if err != nil {
		return "", err
	}

	var lineages, choices []string
	for _, header := range found {
		if !slices.Contains(lineages, header.lineage) {
			lineages = append(lineages, header.lineage)
			choices = append(choices,
				fmt.Sprintf("%s (lineage %s, %s)", header.path, header.lineage, idem.Timestamp(header.at.Std())))
		}
	}
	if len(lineages) > 1 {
		return "", fmt.Errorf("%s has backups of unrelated clusters, so name a file. The newest of each are: %s",
			dir, strings.Join(choices, ", "))
	}

	for _, header := range found {
		_, err := ReadFile(header.path)
		if err == nil {
			return header.path, nil
		}
		if !isDamageError(err) {
			return "", fmt.Errorf("%s: %w", header.path, err)
		}
		skip(header.path, err)
	}
	return "", fmt.Errorf("there is no intact backup in %s", dir)
}

// isDamageError reports whether err means that a backup is lost, so that an older one must do. It is
// not lost if another user or a later version could read this one.
func isDamageError(err error) bool {
	return !errors.Is(err, fsm.ErrUnknownFormat) && !errors.Is(err, os.ErrPermission)
}

// listBackupsNewestFirst returns the backups in a folder, the newest first. Log time does not go back at
// a restore, but the index may.
func listBackupsNewestFirst(dir string, skip func(path string, why error)) ([]backupHeader, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var found []backupHeader
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), ".") || !strings.Contains(e.Name(), ".onced") {
			continue
		}
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			continue
		}

		header, err := readHeader(path)
		switch {
		case err == nil:
			found = append(found, header)
		case isDamageError(err):
			skip(path, err)
		default:
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}

	slices.SortStableFunc(found, func(a, b backupHeader) int {
		return cmp.Or(cmp.Compare(b.at, a.at), cmp.Compare(b.index, a.index))
	})
	return found, nil
}

func readHeader(path string) (backupHeader, error) {
	f, err := os.Open(path)
	if err != nil {
		return backupHeader{}, err
	}
	defer f.Close()
	r, err := Unpack(f)
	if err != nil {
		return backupHeader{}, err
	}
	s, err := fsm.NewSnapshotReader(r)
	if err != nil {
		return backupHeader{}, err
	}
	m := s.Machine()
	clusters := strings.Fields(m.ClusterID() + " " + m.RestoredFrom())
	c := backupHeader{path: path, at: m.Now(), index: m.Index()}
	if len(clusters) > 0 {
		c.lineage = clusters[len(clusters)-1]
	}
	return c, nil
}
