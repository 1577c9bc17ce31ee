// Package build says what a program was built from.
package build

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// Release is the newest version in CHANGELOG.md. The clients' packages have it too.
const Release = "v0.10.0"

// version is for builds outside a Git clone, where the Go tool does not know it:
// -ldflags "-X github.com/onced/onced/internal/build.version=v1.2.3".
var version string

// Info is what programs print about themselves.
type Info struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitzero"` // empty: not built in a Git clone
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
}

// Read returns the Info of the running program.
func Read() Info {
	i := Info{Version: version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH}
	if built, ok := debug.ReadBuildInfo(); ok {
		i.Version = cmp.Or(i.Version, displayVersion(built.Main.Version))
		for _, s := range built.Settings {
			if s.Key == "vcs.revision" {
				i.Commit = s.Value
			}
		}
	}
	i.Version = cmp.Or(i.Version, Release)
	return i
}

// displayVersion returns the version to show for that of the Go tool, which makes one up from
// time and commit where it finds no tag.
func displayVersion(module string) string {
	if module == "(devel)" {
		return Release
	}
	if stamp, untagged := strings.CutPrefix(module, "v0.0.0-"); untagged {
		_, commit, _ := strings.Cut(stamp, "-")
		return Release + "+" + strings.ReplaceAll(cmp.Or(commit, stamp), "+", ".")
	}
	return module
}

// String returns the Info as --version prints it after the program's name.
func (i Info) String() string {
	commit := ""
	if i.Commit != "" {
		commit = fmt.Sprintf(", commit %.12s", i.Commit)
	}
	return fmt.Sprintf("%s (%s, %s/%s%s)", i.Version, i.Go, i.OS, i.Arch, commit)
}
