package hostinstall

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/onced/onced/internal/textfile"
)

// gatherDiskFacts describes a directory. If the directory is missing, the device is that on which it would be created.
func gatherDiskFacts(dir string) (d diskFacts, err error) {
	if dir == "" {
		return d, nil
	}
	d.dir = dir
	resolved := resolveLinks(dir)

	for at := resolved; ; at = filepath.Dir(at) {
		info, err := os.Stat(at + "/.") // the dot mounts an automount, or tries to
		if err == nil {
			stat := info.Sys().(*syscall.Stat_t)
			d.exists, d.device, d.owner, d.isPrivate = at == resolved, uint64(stat.Dev), int(stat.Uid), info.Mode()&0o022 == 0
			break
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENODEV) {
			return d, err
		}
	}

	mountTable, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return d, err
	}
	fstab, err := textfile.Read("/etc/fstab")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d, err
	}

	mounted := parseMountPoints(string(mountTable))
	d.isMountPoint = slices.Contains(mounted, resolved)
	for _, point := range parseMountPoints(string(fstab)) {
		if !isAtOrBelow(resolved, point) && !isAtOrBelow(dir, point) {
			continue // it is not touched, because it may hang
		}
		if target := resolveLinks(point); isAtOrBelow(resolved, target) && !slices.Contains(mounted, target) {
			d.unmounted = point
		}
	}
	return d, nil
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7]{2}`)

// parseMountPoints returns the mount points in a table in the format of fstab(5). An automount that
// waits for its first use is not one.
func parseMountPoints(table string) (points []string) {
	for line := range strings.Lines(table) {
		fields := append(strings.Fields(line), "", "", "")
		if strings.HasPrefix(fields[0], "#") || !filepath.IsAbs(fields[1]) || fields[2] == "autofs" {
			continue
		}
		points = append(points, filepath.Clean(octalEscape.ReplaceAllStringFunc(fields[1], func(escape string) string {
			code, _ := strconv.ParseUint(escape[1:], 8, 8)
			return string([]byte{byte(code)})
		})))
	}
	return points
}

// resolveLinks returns an absolute path without links. Its end need not exist, nor the target of a link.
func resolveLinks(path string) string {
	path = filepath.Clean(path)
	resolved, err := filepath.EvalSymlinks(path)
	if err == nil {
		return resolved
	}
	if !errors.Is(err, fs.ErrNotExist) || filepath.Dir(path) == path {
		return path
	}

	parent := resolveLinks(filepath.Dir(path))
	if target, err := os.Readlink(path); err == nil && filepath.IsAbs(target) {
		return filepath.Clean(target)
	} else if err == nil {
		return filepath.Join(parent, target)
	}
	return filepath.Join(parent, filepath.Base(path))
}

func isAtOrBelow(path, dir string) bool {
	below, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(below)
}
