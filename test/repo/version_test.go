package repotest

import (
	"os"
	"regexp"
	"testing"
)

// The program, the chart and every package have the newest version of the changelog.
func TestAllPackagesHaveTheChangelogVersion(t *testing.T) {
	t.Parallel()
	versions := func(file, pattern string) (found []string) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			found = append(found, string(m[1]))
		}
		return found
	}

	want := versions("CHANGELOG.md", `(?m)^## \[([\d.]+)\]`)[0]
	compare := func(file, pattern string) int {
		found := versions(file, pattern)
		for _, got := range found {
			if got != want {
				t.Errorf("%s has the version %s, and the changelog %s", file, got, want)
			}
		}
		return len(found)
	}

	for file, pattern := range map[string]string{
		"README.md":                              `This is version ([\d.]*\d)`,
		"internal/build/info.go":                 `const Release = "v(.*)"`,
		"deploy/chart/Chart.yaml":                `(?m)^version: (.*)`,
		"package.json":                           `"version": "(.*)"`,
		"clients/python/onced/_version.py":       `__version__ = "(.*)"`,
		"clients/typescript/package.json":        `"version": "(.*)"`,
		"clients/typescript/dist/version.js":     `version = "(.*)"`,
		"clients/typescript/dist/cjs/version.js": `version = "(.*)"`,

		"clients/java/onced/src/main/java/io/github/onced/Onced.java": `VERSION = "(.*)"`,
	} {
		if compare(file, pattern) == 0 {
			t.Errorf("%s has no version", file)
		}
	}

	named := 0
	for file := range readRepoFilesMatching(t, regexp.MustCompile(`\.(md|xml)$`)) {
		named += compare(file, `<artifactId>onced(?:-parent|-spring)?</artifactId>\s*<version>(\d[^<]*)`)
		compare(file, `(?:io\.github\.onced:[a-z-]+:|\bonced-(?:parent-|spring-)?)(\d+\.\d+\.\d+)`)
	}
	if named < 3 {
		t.Errorf("found %d versions in the poms of Java, want at least 3", named)
	}
}
