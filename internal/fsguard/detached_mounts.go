package fsguard

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// mountTableMaxAge is for how long a table of mounts is used again. Calls are far too many to read one each.
const mountTableMaxAge = time.Second

// maxSymlinks is how many symbolic links Linux follows in a path.
const maxSymlinks = 40

// mountTable is the text of /proc/self/mountinfo at some time. It is empty on other systems than
// Linux, where no mount ever seems to change.
type mountTable struct {
	table string
	at    time.Time
}

// readMounts touches no mounted file system, so it does not hang with one.
func readMounts() string {
	table, _ := os.ReadFile("/proc/self/mountinfo")
	return string(table)
}

func (g *Guard) currentMountTable() *mountTable {
	if known := g.mounts.Load(); known != nil && time.Since(known.at) < mountTableMaxAge {
		return known
	}
	read := readMounts
	if g.readMounts != nil {
		read = g.readMounts
	}
	fresh := &mountTable{read(), time.Now()}
	g.mounts.Store(fresh)
	return fresh
}

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountIDsOnPath returns the ids of the mounts on the way to an absolute path. An id is not used again while
// a call hangs in its mount.
func (m *mountTable) mountIDsOnPath(path string) string {
	var ids []string
	for line := range strings.Lines(m.table) {
		fields := strings.Fields(line)
		if len(fields) < 5 {
			continue
		}
		point := strings.TrimSuffix(unescapeMountPoint.Replace(fields[4]), "/")
		if strings.HasPrefix(path+"/", point+"/") {
			ids = append(ids, fields[0])
		}
	}
	return strings.Join(ids, " ")
}

// resolveSymlinks stores where the symbolic links in an absolute path lead, one after the other. It
// may hang too, but only in the mount that it has then found.
func resolveSymlinks(path string, found *atomic.Pointer[string]) {
	done, rest := "/", path
	for links := 0; rest != "" && links < maxSymlinks; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		link, err := os.Readlink(filepath.Join(done, name))
		if err != nil {
			done = filepath.Join(done, name)
			continue
		}
		if filepath.IsAbs(link) {
			done = "/"
		}
		links, rest = links+1, link+"/"+rest
		found.Store(new(filepath.Join(done, rest)))
	}
}

// markAbandoned marks a call that nobody waits for any more. The guard must be locked.
func (c *runningFileSystemCall) markAbandoned() {
	c.abandoned = true
	if path, err := filepath.Abs(c.path); err == nil {
		c.realPath.Store(&path)
		go resolveSymlinks(path, &c.realPath)
	}
}

// forgetCallsOnDetachedMounts forgets the calls that hang in a mount which their path no longer leads to. They
// may never return. The guard must be locked.
func (g *Guard) forgetCallsOnDetachedMounts(now *mountTable) {
	for c := range g.calls {
		path := c.realPath.Load()
		if path != nil && now.at.After(c.mounts.at) && now.table != c.mounts.table &&
			now.mountIDsOnPath(*path) != c.mounts.mountIDsOnPath(*path) {
			delete(g.calls, c)
		}
	}
}
