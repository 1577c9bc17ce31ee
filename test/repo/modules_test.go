package repotest

import (
	"strings"
	"testing"
)

// The tests must run with the libraries that the product is built with.
func TestModulesHaveTheSameVersions(t *testing.T) {
	t.Parallel()
	const format = "{{with .Module}}{{.Path}}@{{.Version}}{{end}}"
	product := map[string]string{}
	for _, used := range golist(t, "-deps", "-test", "-f", format, "./...") {
		path, version, _ := strings.Cut(used, "@")
		product[path] = version
	}
	delete(product, module)
	compared := map[string]bool{}
	for _, used := range golist(t, "-C", "test", "-deps", "-test", "-tags", "long,clients,prometheus", "-f", format, "./...") {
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
