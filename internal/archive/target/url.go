package target

import (
	"errors"
	"path/filepath"
	"strings"
)

// Open returns the target that a URL names: a path, or file:///path. It does no I/O.
func Open(url string) (Target, error) {
	path := strings.TrimPrefix(url, "file://")
	if path == "" || strings.Contains(path, "://") {
		return nil, errors.New("the archive must be a path or file:///path")
	}
	return &directory{root: filepath.Clean(path)}, nil
}
