package fsguard

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAHungPathIsTriedAgainOnlyWhenItsMountHasChanged(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	share := filepath.Join(dir, "the share")
	if err := errors.Join(os.Mkdir(share, 0o700), os.Symlink("the share", filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}

	mount := func(id, point string) string {
		return id + " 1 0:50 / " + strings.ReplaceAll(point, " ", `\040`) + " rw - nfs4 files:/export rw\n"
	}
	root, hanging := mount("1", "/"), mount("30", share)
	for name, c := range map[string]struct {
		table      string
		triesAgain bool
	}{
		"nothing has changed": {root + hanging, false},
		"another mount came":  {root + hanging + mount("31", share+"2") + mount("32", share+"/below"), false},
		"it is detached":      {root, true},
		"it is replaced":      {root + mount("31", share), true},
		"it is covered":       {root + hanging + mount("31", share), true},
	} {
		for _, folder := range []string{"the share", "link"} {
			synctest.Test(t, func(t *testing.T) {
				path, table := filepath.Join(dir, folder, "witness"), root+hanging
				g := Guard{readMounts: func() string { return table }}
				server := make(chan struct{})
				defer close(server)
				if err := g.Do(t.Context(), path, func() error { <-server; return nil }); !errors.Is(err, ErrTimeout) {
					t.Fatalf("Do on a mount that hangs: error = %v, want ErrTimeout", err)
				}
				table = c.table // before the guard has read the mounts again
				time.Sleep(24 * time.Hour)
				overdue := g.Overdue(DefaultLimit)
				err := g.Do(t.Context(), path, func() error { return nil })
				if (err == nil) != c.triesAgain || (overdue == nil) != c.triesAgain {
					t.Errorf("%s, through %q: Do = %v, Overdue = %v; want the hung path tried again: %t",
						name, folder, err, overdue, c.triesAgain)
				}
			})
		}
	}
}

func TestRealMountTableShowsProcAsItsOwnMount(t *testing.T) {
	now := new(Guard).currentMountTable()
	if runtime.GOOS == "linux" && now.mountIDsOnPath("/proc/self") == now.mountIDsOnPath("/") {
		t.Errorf("/proc is not recognised as a mount of its own in:\n%s", now.table)
	}
}
