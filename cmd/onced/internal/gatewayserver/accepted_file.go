package gatewayserver

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/onced/onced/internal/fsowner"
)

// A state directory has one file accepted-DIGEST.toml: a comment with JSON, and below it the text of the last
// accepted file. The digest is in the name too, so that an unchanged file starts even if this copy is damaged.
const (
	acceptedFileHeader = "# Do not edit. onced gateway has accepted this file: "
	acceptedFileDraft  = "draft"
)

var acceptedFileName = regexp.MustCompile(`^accepted-([0-9a-f]+)\.toml$`)

// acceptedFile is the last configuration with which a gateway was ready. It is a stored format.
type acceptedFile struct {
	configSnapshot
	Digest     string    `json:"digest"`
	AcceptedAt time.Time `json:"acceptedAt"`

	path   string // "": it is only in memory
	damage error  // not nil: only Digest is known
}

// lockStateDir creates dir, and keeps other gateways out of it until unlock is called.
func lockStateDir(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, configErrorf("--state-dir: %v", err)
	}
	held, err := os.Open(dir)
	if err != nil {
		return nil, configErrorf("--state-dir: %v", err)
	}
	// Any other error means a file system without locks, which is no reason for an outage.
	if errors.Is(syscall.Flock(int(held.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		held.Close()
		return nil, &ConfigError{"--state-dir: another gateway uses " + dir, "give each gateway a directory of its own"}
	}
	return func() { held.Close() }, nil
}

// readAcceptedFile returns nil if dir has none.
func readAcceptedFile(dir string) (*acceptedFile, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, configErrorf("--state-dir: %v", err)
	}

	var newest *acceptedFile // there is a second only if somebody has copied it here
	for _, entry := range entries {
		name := acceptedFileName.FindStringSubmatch(entry.Name())
		if name == nil {
			continue
		}
		f := &acceptedFile{path: filepath.Join(dir, entry.Name())}
		if err := f.read(); err != nil {
			f = &acceptedFile{Digest: name[1], path: f.path, damage: err}
		}
		if newest == nil || f.AcceptedAt.After(newest.AcceptedAt) {
			newest = f
		}
	}
	return newest, nil
}

func (f *acceptedFile) read() error {
	content, err := os.ReadFile(f.path)
	if err != nil {
		return err
	}
	header, text, _ := strings.Cut(string(content), "\n")
	f.Text = text
	if json.Unmarshal([]byte(strings.TrimPrefix(header, acceptedFileHeader)), f) != nil || f.Digest != f.digest() {
		return fmt.Errorf("%s is damaged", f.path)
	}
	return nil
}

// writeDraft writes f durably beside path, under a name that no start reads.
func (f *acceptedFile) writeDraft(path string) (*fsowner.Draft, error) {
	header, err := json.Marshal(f, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return nil, err
	}
	return fsowner.WriteDraft(path, fmt.Appendf(nil, "%s%s\n%s", acceptedFileHeader, header, f.Text),
		fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly, Mode: 0o600, DraftPath: filepath.Join(filepath.Dir(path), acceptedFileDraft)})
}

func (f *acceptedFile) pathIn(dir string) string {
	return filepath.Join(dir, "accepted-"+f.Digest+".toml")
}

// save puts f in the place of the file that dir has, and then gives it its own name. At each moment, dir
// has one whole file.
func (f *acceptedFile) save(dir string) error {
	former, err := readAcceptedFile(dir)
	if err != nil {
		return err
	}
	path := f.pathIn(dir)
	if former != nil {
		path = former.path
	}

	draft, err := f.writeDraft(path)
	if err != nil {
		return err
	}
	if err := draft.Commit(); err != nil {
		return err
	}
	if err := os.Rename(path, f.pathIn(dir)); err != nil {
		return err
	}
	return fsowner.SyncDir(os.Open, dir)
}

// permitFor returns the value of --allow-route-changes with which next may replace f. It covers the time of the
// acceptance, so a flag that stays in a unit never fits again, not even for the same two files.
func (f *acceptedFile) permitFor(next configSnapshot) string {
	return shortDigest("%s %d %s", f.Digest, f.AcceptedAt.UnixMicro(), next.digest())
}
