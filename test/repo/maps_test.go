package repotest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	mapFileName = regexp.MustCompile(`^DESIGN\.md$`)
	codeSpan    = regexp.MustCompile("`([^`]+)`")

	// A map also names things of raft and pebble, but no private ones, and no members of our types.
	privateGoName = regexp.MustCompile(`(^|\.)[a-z]+[A-Z]+[a-z]\w*(\.\w+)?$|\.mu$`)
	memberName    = regexp.MustCompile(`^[a-z]*[A-Z]\w*\.\w+$`)
)

func TestDesignMapsGiveEachPartOneOrTwoEntryPointsInItsFiles(t *testing.T) {
	t.Parallel()
	for page, text := range readRepoFilesMatching(t, mapFileName) {
		parts := readDesignMapRows(t, page, text)
		if len(parts) == 0 {
			t.Errorf(`%s has no table with the column "start at"`, page)
		}

		for _, part := range parts {
			declared := map[string]bool{}
			for _, pattern := range part.filePatterns {
				files, _ := filepath.Glob(filepath.Join(filepath.Dir(page), pattern))
				names := namesDeclaredIn(t, files)
				if len(names) == 0 {
					t.Errorf("%s: no source file matches %s", part.position, pattern)
				}
				maps.Copy(declared, names)
			}

			if n := len(part.entryPoints); n < 1 || n > 2 {
				t.Errorf("%s: the part has %d entry points, want one or two", part.position, n)
			}
			for _, name := range part.entryPoints {
				if !declared[name] {
					t.Errorf("%s: %s is not declared in %v: update the map", part.position, name, part.filePatterns)
				}
			}
		}
	}
}

func TestDesignMapsNameOnlyFunctionsAndLocksThatExist(t *testing.T) {
	t.Parallel()
	declared := namesDeclaredIn(t, slices.Collect(maps.Keys(readRepoFilesMatching(t, regexp.MustCompile(`\.go$`)))))
	for page := range readRepoFilesMatching(t, mapFileName) {
		for _, name := range codeSpansIn(readProse(t, page)) {
			owner, _, _ := strings.Cut(name, ".")
			isOurs := privateGoName.MatchString(name) || memberName.MatchString(name) && declared["type "+owner]
			if isOurs && !declared[name] {
				t.Errorf("%s names %s, which no source file declares: update the map", page, name)
			}
		}
	}
}

type designMapRow struct {
	position                  string // file:line
	filePatterns, entryPoints []string
}

// readDesignMapRows returns the rows of the tables that have the column "start at". In a table without
// the column "files", each row begins with a link to a package.
func readDesignMapRows(t *testing.T, page, text string) (parts []designMapRow) {
	t.Helper()
	var header []string
	lines := strings.Split(text+"\n", "\n")
	for i, line := range lines {
		if !strings.HasPrefix(line, "|") || strings.HasPrefix(line, "|-") {
			continue
		}
		cells := strings.Split(line, "|")
		if strings.HasPrefix(lines[i+1], "|-") {
			header = cells
			continue
		}
		filesColumn, startColumn := slices.Index(header, " files "), slices.Index(header, " start at ")
		if startColumn < 0 {
			continue
		}

		part := designMapRow{position: fmt.Sprintf("%s:%d", page, i+1)}
		if len(cells) != len(header) {
			t.Errorf("%s: the row has %d cells, want %d", part.position, len(cells)-2, len(header)-2)
			continue
		}

		part.entryPoints = codeSpansIn(cells[startColumn])
		if filesColumn >= 0 {
			part.filePatterns = codeSpansIn(cells[filesColumn])
		} else if folder := markdownLink.FindStringSubmatch(cells[1]); folder != nil {
			part.filePatterns = []string{folder[1] + "/*.go"}
		}
		parts = append(parts, part)
	}
	return parts
}

func codeSpansIn(markdown string) (spans []string) {
	for _, match := range codeSpan.FindAllStringSubmatch(markdown, -1) {
		spans = append(spans, match[1])
	}
	return spans
}

// namesDeclaredIn returns what the files declare, except tests. A method or field is there as name,
// Type.name and package.Type.name, and a type also as "type Name".
func namesDeclaredIn(t *testing.T, paths []string) map[string]bool {
	t.Helper()
	declared := map[string]bool{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Error(err)
			continue
		}

		add := func(prefix string, names ...*ast.Ident) {
			for _, name := range names {
				declared[name.Name] = true
				declared[prefix+name.Name] = true
				declared[file.Name.Name+"."+prefix+name.Name] = true
			}
		}

		currentType := ""
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				add(receiverPrefix(node), node.Name)
				return false
			case *ast.ValueSpec:
				add("", node.Names...)
				return false
			case *ast.TypeSpec:
				currentType = node.Name.Name
				add("type ", node.Name)
			case *ast.Field:
				add(currentType+".", node.Names...)
				return false
			}
			return true
		})
	}
	return declared
}

// receiverPrefix returns "Type." for a method, and nothing for a function.
func receiverPrefix(function *ast.FuncDecl) string {
	if function.Recv == nil {
		return ""
	}
	name, _, _ := strings.Cut(types.ExprString(function.Recv.List[0].Type), "[")
	return strings.TrimPrefix(name, "*") + "."
}
