package repotest

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The tests must run with the libraries that the product is built with.
func TestProductAndTestModulesShareDependencyVersions(t *testing.T) {
	t.Parallel()
	const format = "{{with .Module}}{{.Path}}@{{.Version}}{{end}}"
	product := map[string]string{}
	for _, used := range goListWords(t, "-deps", "-test", "-f", format, "./...") {
		path, version, _ := strings.Cut(used, "@")
		product[path] = version
	}
	delete(product, modulePath)
	compared := map[string]bool{}
	for _, used := range goListWords(t, "-C", "test", "-deps", "-test", "-tags", "long,clients,prometheus", "-f", format, "./...") {
		path, version, _ := strings.Cut(used, "@")
		want, shared := product[path]
		if !shared || compared[path] {
			continue
		}
		compared[path] = true
		if version != want {
			t.Errorf("test/go.mod has %s %s, and the product %s: run go get -C test %s@%s", path, version, want, path, want)
		}
	}
	if !compared["github.com/hashicorp/raft"] {
		t.Errorf("raft is not among the %d modules that were compared", len(compared))
	}
}

// Each further version of a library has everything that imports it compiled and linted again.
func TestSystemBenchAndDeployModulesShareDependencyVersions(t *testing.T) {
	t.Parallel()
	type requirement struct{ file, version string }
	seen := map[string]requirement{}
	for _, file := range []string{"test/system/go.mod", "tools/bench/go.mod", "deploy/go.mod"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`(?m)^\t(\S+) (v\S+)`).FindAllStringSubmatch(string(text), -1) {
			path, version := match[1], match[2]
			if other, shared := seen[path]; shared && other.version != version {
				t.Errorf("%s has %s %s, and %s has %s: go get the higher one in both", file, path, version, other.file, other.version)
			}
			seen[path] = requirement{file, version}
		}
	}
	if len(seen) == 0 {
		t.Error("no requirement was found")
	}
}

// Another raft can compile and yet lose writes: docs/internals/raft.md says what to check first.
// bbolt before v1.4.3 misses fixes for empty and damaged pages.
func TestDependenciesStayAtTheirPinnedVersions(t *testing.T) {
	t.Parallel()
	version := func(mod string) string {
		v := goListWords(t, "-m", "-f", "{{.Version}}{{if .Replace}} replaced{{end}}", mod)
		return strings.Join(v, " ")
	}

	for mod, want := range map[string]string{
		"github.com/hashicorp/raft":           "v1.8.0",
		"github.com/hashicorp/raft-boltdb/v2": "v2.4.2",
		"github.com/gorilla/mux":              "v1.8.1",
	} {
		if got := version(mod); got != want {
			t.Errorf("%s is %s, want the pinned %s", mod, got, want)
		}
	}

	parseVersion := func(v string) (n [3]int) {
		for i, part := range strings.SplitN(strings.TrimPrefix(v, "v"), ".", 3) {
			n[i], _ = strconv.Atoi(part)
		}
		return n
	}
	bolt := parseVersion(version("go.etcd.io/bbolt"))
	if slices.Compare(bolt[:], []int{1, 4, 3}) < 0 {
		t.Errorf("bbolt is %v, want at least v1.4.3", bolt)
	}
}
