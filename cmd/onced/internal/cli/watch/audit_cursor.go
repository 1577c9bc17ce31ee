package watch

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/internal/fsowner"
	"github.com/onced/onced/internal/textfile"
)

// auditCursor is the position of an export: the last entry that it has dealt with. As JSON it
// is the content of the cursor file, and so a stored format.
type auditCursor struct {
	ClusterID string `json:"clusterId"`
	Sequence  uint64 `json:"sequence"`       // 0: before the oldest entry
	Time      string `json:"time,omitempty"` // distinguishes the entry from another one with its number
}

// readAuditCursor returns the cursor in a file. A missing or empty file has the zero cursor.
// It refuses any other content, because the export would overwrite it.
func readAuditCursor(path string) (cursor auditCursor, err error) {
	if err := refuseOtherUsersCursorLink(path); err != nil {
		return cursor, err
	}

	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return cursor, nil
	case err == nil && !info.Mode().IsRegular():
		return cursor, cli.UsageErrorf("--cursor-file %s: it is not a regular file", path)
	}

	text, err := textfile.Read(path)
	if err != nil {
		return cursor, cli.UsageErrorf("--cursor-file %s: %v", path, cli.RootCause(err))
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return cursor, nil
	}

	if json.Unmarshal(text, &cursor, json.RejectUnknownMembers(true)) != nil || cursor.ClusterID == "" {
		return cursor, cli.NewExitError(
			cli.ExitUsage, "--cursor-file "+path+": it is not a cursor of onced audit, and was not changed",
			"name another file; to export from the oldest entry again, name one that does not exist",
		)
	}
	return cursor, nil
}

// save replaces the file with the cursor in one step.
func (c auditCursor) save(path string) error {
	if err := refuseOtherUsersCursorLink(path); err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	text, err := json.Marshal(c)
	if err == nil {
		err = fsowner.ReplaceFile(path, append(text, '\n'), fsowner.ReplaceOptions{Sync: fsowner.SyncFileOnly})
	}
	if err != nil {
		return cli.NewExitError(
			cli.ExitOutput, fmt.Sprintf("--cursor-file %s cannot be written: %v", path, cli.RootCause(err)),
			"its directory must exist, be writable, and have free space; the next run repeats what the file has not noted",
		)
	}
	return nil
}

func refuseOtherUsersCursorLink(path string) error {
	if err := fsowner.RefuseOtherUsersLinks(path); err != nil {
		return cli.UsageErrorf("--cursor-file %s: %v", path, err)
	}
	return nil
}
