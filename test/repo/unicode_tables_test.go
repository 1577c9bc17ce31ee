package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Go's Unicode tables grow with its versions. If the state depended on them, nodes that were built
// with different versions would differ, and halt.
func TestTheStateMachineUsesNoUnicodeTables(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join("fsm", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	var uses []string
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		uses = append(uses, findUnicodeTableUses(t, file, src)...)
	}
	// Stored logs below level 9 replay through this call.
	if want := []string{filepath.Join("fsm", "namespace_policy.go") + ": strconv.Quote"}; !slices.Equal(uses, want) {
		t.Errorf("fsm may depend on Unicode tables through %q, want only %q", uses, want)
	}
}

func TestTheCheckForUnicodeTablesFindsTheirUses(t *testing.T) {
	t.Parallel()
	for _, code := range []string{
		`import u "unicode"`, `import "golang.org/x/text/cases"`, `var f = strconv.AppendQuote`, `var _ = strconv.IsPrint('a')`,
		`var _ = strings.ToLower("A")`, `var _ = bytes.TrimSpace(nil)`, `var _ = fmt.Sprintf("%-9q", "a")`,
		`var _ = fmt.Sprintf("%#v", "a")`, "var _ = regexp.MustCompile(`\\pL`)", `var _ = idem.CheckKey("a")`,
	} {
		if len(findUnicodeTableUses(t, "x.go", []byte("package x\n"+code))) != 1 {
			t.Errorf("the check did not find exactly one use of Unicode tables in: %s", code)
		}
	}
}

var (
	namesWithUnicodeTables = regexp.MustCompile(`^(strconv\.((Append)?Quote(Rune)?(ToGraphic)?|IsPrint|IsGraphic)|` +
		`(strings|bytes)\.(To(Lower|Upper|Title)\w*|Title|EqualFold|TrimSpace|Fields(Seq)?))$`)
	importsWithUnicodeTables  = regexp.MustCompile(`^"(unicode"|golang\.org/x/text)`)
	literalsWithUnicodeTables = regexp.MustCompile(`%[-#0-9.*\[\]]*q|%#[vU]|\\[pP][{A-Z]|\(\?\w*i`)

	// Read a function of idem before you add it here.
	idemCallsWithoutUnicodeTables = []string{"BirthOfUUIDv7", "Code", "FormatDuration", "Timestamp"}
)

func findUnicodeTableUses(t *testing.T, file string, src []byte) (uses []string) {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), file, src, 0)
	if err != nil {
		t.Fatal(err)
	}
	qualifiedName := func(n ast.Node) string {
		if selector, ok := n.(*ast.SelectorExpr); ok {
			if pkg, ok := selector.X.(*ast.Ident); ok {
				return pkg.Name + "." + selector.Sel.Name
			}
		}
		return ""
	}

	for n := range ast.Preorder(f) {
		switch x := n.(type) {
		case *ast.SelectorExpr:
			if name := qualifiedName(x); namesWithUnicodeTables.MatchString(name) {
				uses = append(uses, file+": "+name)
			}
		case *ast.CallExpr:
			name, inIdem := strings.CutPrefix(qualifiedName(x.Fun), "idem.")
			if inIdem && !slices.Contains(idemCallsWithoutUnicodeTables, name) {
				uses = append(uses, file+": idem."+name)
			}
		case *ast.ImportSpec:
			if importsWithUnicodeTables.MatchString(x.Path.Value) {
				uses = append(uses, file+": imports "+x.Path.Value)
			}
		case *ast.BasicLit:
			if literalsWithUnicodeTables.MatchString(x.Value) {
				uses = append(uses, file+": "+x.Value)
			}
		}
	}
	return uses
}
