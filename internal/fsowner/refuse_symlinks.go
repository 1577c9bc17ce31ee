package fsowner

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

// RefuseOtherUsersLinks returns an error if this process is root, and path leads through a symbolic
// link of another user. With such a link, that user would choose which file root overwrites.
// Any other fault of the path is left to the call that uses it.
func RefuseOtherUsersLinks(path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	for range maxLinks {
		link, rest, owner := findFirstSymlink(path)
		if link == "" || strings.HasPrefix(link, "/proc/") { // the kernel makes those
			return nil
		}
		target, err := os.Readlink(link)
		if err != nil {
			return err
		}
		if owner != 0 {
			return fmt.Errorf("root does not follow the symbolic link %s to %q, because it belongs to user %d: "+
				"run onced as that user, or name the real path", link, target, owner)
		}
		if !filepath.IsAbs(target) {
			target = filepath.Dir(link) + "/" + target // Join would resolve .. without following links
		}
		path = target + "/" + rest
	}
	return unix.ELOOP
}

// findFirstSymlink returns the first symbolic link in path, or "", and what comes after it.
func findFirstSymlink(path string) (link, rest string, owner uint32) {
	if filepath.IsAbs(path) {
		link = "/"
	}
	for rest = path; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		link = filepath.Join(link, name)
		var info unix.Stat_t
		if unix.Lstat(link, &info) == nil && info.Mode&unix.S_IFMT == unix.S_IFLNK {
			return link, rest, info.Uid
		}
	}
	return "", "", 0
}
