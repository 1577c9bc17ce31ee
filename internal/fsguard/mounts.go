package fsguard

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"
)

// mountsAge is for how long a table of mounts is used again. Calls are far too many to read one each.
const mountsAge = time.Second

// mostLinks is how many symbolic links Linux follows in a path.
const mostLinks = 40

// mounts is the text of /proc/self/mountinfo at some time. It is empty on other systems than
// Linux, where no mount ever seems to change.
type mounts struct {
	table string
	at    time.Time
}

// readMounts touches no mounted file system, so it does not hang with one.
func readMounts() string {
	table, _ := os.ReadFile("/proc/self/mountinfo")
	return string(table)
}

func (g *Guard) presentMounts() *mounts {
	if known := g.mounts.Load(); known != nil && time.Since(known.at) < mountsAge {
		return known
	}
	read := readMounts
	if g.readMounts != nil {
		read = g.readMounts
	}
	fresh := &mounts{read(), time.Now()}
	g.mounts.Store(fresh)
	return fresh
}

var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// of returns the ids of the mounts on the way to an absolute path. An id is not used again while
// a call hangs in its mount.
func (m *mounts) of(path string) string {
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

// followLinks stores where the symbolic links in an absolute path lead, one after the other. It
// may hang too, but only in the mount that it has then found.
func followLinks(path string, found *atomic.Pointer[string]) {
	done, rest := "/", path
	for links := 0; rest != "" && links < mostLinks; {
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

// giveUp marks a call as left behind. The guard must be locked.
func (c *call) giveUp() {
	c.givenUp = true
	if path, err := filepath.Abs(c.path); err == nil {
		c.realPath.Store(&path)
		go followLinks(path, &c.realPath)
	}
}

// forgetDetached forgets the calls that hang in a mount which their path no longer leads to. They
// may never return. The guard must be locked.
func (g *Guard) forgetDetached(now *mounts) {
	for c := range g.calls {
		path := c.realPath.Load()
		if path != nil && now.at.After(c.mounts.at) && now.table != c.mounts.table && now.of(*path) != c.mounts.of(*path) {
			delete(g.calls, c)
		}
	}
}
