package archive

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/internal/fsowner"
)

const (
	bookmarkFile  = "archive.json"
	bookmarkEvery = 10 * time.Second
)

// segmentBookmark remembers in the data directory where the segments end. So a start continues there,
// and keeps the log from there, without a response from the target. It is only a hint: an old
// one makes segments overlap, and a lost or wrong one costs a base.
type segmentBookmark struct {
	path    string
	stored  bookmarkJSON
	savedAt time.Time
	index   atomic.Uint64 // stored.Index, for other goroutines
}

type bookmarkJSON struct {
	Target    string   `json:"target"`
	ClusterID string   `json:"clusterId"`
	Instance  string   `json:"instance"`
	Index     uint64   `json:"index"`
	Time      fsm.Time `json:"timeUs"`
}

// load reads the bookmark. That of another target counts as none.
func (b *segmentBookmark) load(dataDir, target string, log *slog.Logger) {
	b.path = filepath.Join(dataDir, bookmarkFile)
	text, err := os.ReadFile(b.path)
	if err == nil {
		err = json.Unmarshal(text, &b.stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the bookmark of the archive cannot be read: archiving begins with a new base", "file", b.path, "error", err)
	}
	if err != nil || b.stored.Target != target {
		b.stored = bookmarkJSON{Target: target}
	}
	b.index.Store(b.stored.Index)
}

// positionFor returns where the owner's segments end, if that is known.
func (b *segmentBookmark) positionFor(owner Owner) (end logPosition, ok bool) {
	s := b.stored
	return logPosition{s.Index, s.Time}, s.Index > 0 && s.ClusterID == owner.ClusterID && s.Instance == owner.Instance
}

func (b *segmentBookmark) isSaveDue() bool { return time.Since(b.savedAt) >= bookmarkEvery }

func (b *segmentBookmark) save(owner Owner, end logPosition) error {
	next := bookmarkJSON{b.stored.Target, owner.ClusterID, owner.Instance, end.index, end.time}
	if next == b.stored {
		return nil
	}
	b.savedAt = time.Now()
	text, _ := json.Marshal(next) // it has only strings and integers
	if err := fsowner.ReplaceFile(b.path, append(text, '\n'), fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly}); err != nil {
		return err
	}
	b.stored = next
	b.index.Store(next.Index)
	return nil
}
