package hostinstall

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestParseMountPoints(t *testing.T) {
	t.Parallel()
	const table = "# /dev/sda /old ext4\n  #/dev/sda /older ext4\n\n" +
		"UUID=1\t/var/lib/onced/  ext4 defaults 0 2\r\n" +
		`nas:/b /mnt/my\040disk nfs noauto` + "\n" +
		"/swap none swap sw 0 0\nsystemd-1 /mnt/later autofs rw 0 0\nshort\n/dev/sdb //srv"
	if got, want := parseMountPoints(table), []string{"/var/lib/onced", "/mnt/my disk", "/srv"}; !slices.Equal(got, want) {
		t.Errorf("mount points = %q, want %q", got, want)
	}
}

func FuzzParseMountPoints(f *testing.F) {
	f.Add(`a /b\040c\777\ ext4` + "\n#")
	f.Fuzz(func(t *testing.T, table string) {
		for _, point := range parseMountPoints(table) {
			if !filepath.IsAbs(point) || filepath.Clean(point) != point {
				t.Errorf("mount point = %q, want a clean absolute path", point)
			}
		}
	})
}

// The link to a directory on a disk that is not mounted leads nowhere.
func TestResolveLinksFollowsALinkWithoutATarget(t *testing.T) {
	t.Parallel()
	dir := resolveLinks(t.TempDir())
	if err := os.Symlink("disk/onced", dir+"/data"); err != nil {
		t.Fatal(err)
	}
	if got, want := resolveLinks(dir+"/data/node"), dir+"/disk/onced/node"; got != want {
		t.Errorf("resolved path = %s, want %s", got, want)
	}
}
