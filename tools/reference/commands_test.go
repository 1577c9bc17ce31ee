package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

// nameAndAliases returns the name of a command, and the aliases that its help lists.
func nameAndAliases(c command) []string {
	names := []string{c.name}
	if _, rest, ok := strings.Cut(c.text, "\nAliases:\n"); ok {
		line, _, _ := strings.Cut(rest, "\n")
		group := c.name[:strings.LastIndex(c.name, " ")+1]
		for alias := range strings.SplitSeq(line, ",") {
			names = append(names, group+strings.TrimSpace(alias))
		}
	}
	return names
}

// The commands, flags and metrics that the written pages name exist.
func TestDocsNameOnlyExistingCommandsFlagsAndMetrics(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	commands, err := oncedProgram(nodetest.BuildOnced(t)).commands()
	if err != nil {
		t.Fatal(err)
	}
	var (
		code    = regexp.MustCompile("(?ms)^```.*?^```$|`[^`]+`")
		typed   = regexp.MustCompile("(?m)(?:^|`|[|&] |until )(?:bin/)?onced ([a-z][^|>#;&`\n]*)")
		flags   = regexp.MustCompile(` --([a-z-]+)`)
		metrics = regexp.MustCompile("`(onced_[a-z_]+_(?:total|seconds|bytes|info))\\b")
	)

	knownMetrics, seen := readPages(t, referenceDir)["metrics.md"], 0
	pages := readPages(t, "docs")
	delete(pages, "reference/commands.md") // the help itself, whose lines of prose can begin with "onced"
	for name, text := range pages {
		for _, m := range metrics.FindAllStringSubmatch(text, -1) {
			if !strings.Contains(knownMetrics, formatAsCode(m[1])) {
				t.Errorf("%s names the metric %s, which metrics.md does not have", name, m[1])
			}
		}

		for _, m := range typed.FindAllStringSubmatch(strings.Join(code.FindAllString(text, -1), "\n"), -1) {
			seen++
			line, _, _ := strings.Cut(m[1]+" ", " -- ")
			var known []string
			for _, c := range commands {
				if slices.ContainsFunc(nameAndAliases(c), func(name string) bool {
					return strings.HasPrefix(line+" ", name+" ") || strings.HasPrefix(name, line)
				}) {
					known = append(known, "help")
					for _, f := range c.flags {
						known = append(known, f.name)
					}
				}
			}

			if known == nil {
				t.Errorf("%s names a command that does not exist: onced %s", name, line)
			}
			for _, f := range flags.FindAllStringSubmatch(line, -1) {
				if !slices.Contains(known, f[1]) {
					t.Errorf("%s uses the flag --%s, which the command does not have: onced %s", name, f[1], line)
				}
			}
		}
	}

	if seen < 100 {
		t.Errorf("found %d commands in the pages, want at least 100", seen)
	}
}
