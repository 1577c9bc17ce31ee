package main

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryExitCodeIsExplained(t *testing.T) {
	t.Parallel()
	code, err := readSource(repoRoot)
	if err != nil {
		t.Fatal(err)
	}
	explanations, seen := exitCodes+readPages(t, "docs")["code/exec.md"], 0
	files := slices.Concat(code["cmd/onced/internal/cli"], code["cmd/onced/internal/cli/keys"], code["internal/errcode"], code["cluster/storage"])
	for _, spec := range findNodes[*ast.ValueSpec](files...) {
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
