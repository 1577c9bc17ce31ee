package main

import (
	"go/ast"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/onced/onced/internal/lab/nodetest"
)

const repoRoot = "../.."

// readPages returns the texts of the pages in a folder and its subfolders, by their paths from there.
func readPages(t *testing.T, dir string) map[string]string {
	t.Helper()
	tree := os.DirFS(filepath.Join(repoRoot, dir))
	files, _ := fs.Glob(tree, "*.md")
	nested, _ := fs.Glob(tree, "*/*.md")
	if len(files) == 0 {
		t.Fatalf("%s has no Markdown pages, want some", dir)
	}
	pages := map[string]string{}
	for _, file := range slices.Concat(files, nested) {
		b, err := fs.ReadFile(tree, file)
		if err != nil {
			t.Fatal(err)
		}
		pages[file] = string(b)
	}
	return pages
}

func TestReferenceIsCurrent(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	want, err := generatePages(repoRoot, oncedProgram(nodetest.Onced(t)))
	if err != nil {
		t.Fatal(err)
	}
	got := readPages(t, referenceDir)
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s/%s is stale, run: make reference", referenceDir, name)
		}
	}

	// One of each kind of thing that is read, in case the code takes another shape.
	for name, samples := range map[string][]string{
		"commands.md": {"## onced backup restore\n", "| `--no-hold string` |", "| `--endpoints"},
		"settings.md": {"| `data-dir` |", "| `ca-file` | no | yes |", "| `path` | yes | no |"},
		"errors.md":   {"(#idempotency_in_flight) | 409 | yes | no | 6 |", "(#caller_unknown) | 401 |", "### caller_unknown\n\nThe guard"},
		"metrics.md":  {"| `onced_node_info` | `node` |", "| `onced_gateway_reloads_total` | `result` |", "| `onced_backup_bytes` |"},
		"http.md":     {"### DELETE /v1/tokens/{name}\n", "| `outcomes[].key` (required) |", "| query `minIndex` |", "| `Onced-Deadline` |"},
	} {
		for _, sample := range samples {
			if !strings.Contains(want[name], sample) {
				t.Errorf("the generated page %s lacks %q", name, sample)
			}
		}
	}
}

func TestEveryExitCodeIsExplained(t *testing.T) {
	t.Parallel()
	code, err := readSource(repoRoot)
	if err != nil {
		t.Fatal(err)
	}
	explanations, seen := exitCodes+readPages(t, "docs")["code/exec.md"], 0
	for _, spec := range findNodes[*ast.ValueSpec](slices.Concat(code["cmd/onced"], code["internal/errcode"], code["cluster/storage"])...) {
		if name := spec.Names[0].Name; strings.HasPrefix(strings.ToLower(name), "exit") && len(spec.Values) == 1 {
			if number, ok := spec.Values[0].(*ast.BasicLit); ok {
				seen++
				if !regexp.MustCompile(`(?m)^\| (\d+, )*` + number.Value + `\b`).MatchString(explanations) {
					t.Errorf("the exit code %s = %s has no row in errors.md or code/exec.md", name, number.Value)
				}
			}
		}
	}
	if seen < 15 {
		t.Errorf("found %d exit codes in the source, want at least 15", seen)
	}
}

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
func TestPagesNameWhatExists(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()

	commands, err := oncedProgram(nodetest.Onced(t)).commands()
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
