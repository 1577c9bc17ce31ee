package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// idem, fsm, health and history must stay free of clocks, randomness, environment, files,
// logs and network: the same commands must give the same bytes everywhere.
func TestPurePackagesUseNoClockRandomnessOrIO(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"idem", "fsm", "cluster/internal/health", "internal/history"} {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no files in %s: %v", dir, err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			src, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, bad := range findImpurities(t, file, src) {
				t.Errorf("%s, which a deterministic package must not do", bad)
			}
		}
	}
}

func TestPurityCheckFindsImpureCode(t *testing.T) {
	t.Parallel()
	for _, src := range []string{
		"package x\nimport \"time\"\nvar _ = time.Now()",
		"package x\nimport \"math/rand/v2\"\nvar _ = rand.Int()",
		"package x\nimport \"os\"\nvar _ = os.Getenv(\"A\")",
		"package x\nimport clock \"time\"\nvar f = clock.Since",
		"package x\nimport \"time\"\nfunc f() { go func() {}(); _ = time.Second }",
	} {
		if len(findImpurities(t, "x.go", []byte(src))) == 0 {
			t.Errorf("the purity check found nothing in this impure source:\n%s", src)
		}
	}
}

// findImpurities lists what a pure package must not contain.
func findImpurities(t *testing.T, name string, src []byte) (bad []string) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, name, src, 0)
	if err != nil {
		t.Fatal(err)
	}

	timeName := ""
	for _, imp := range f.Imports {
		path, _ := strconv.Unquote(imp.Path.Value)
		switch path {
		case "os", "log", "log/slog", "net", "net/http", "math/rand", "math/rand/v2", "crypto/rand", "os/exec", "syscall", "runtime", "hash/maphash":
			bad = append(bad, name+": imports "+path)
		case "time":
			timeName = "time"
			if imp.Name != nil {
				timeName = imp.Name.Name
			}
		}
	}

	ast.Inspect(f, func(n ast.Node) bool {
		switch x := n.(type) {
		case *ast.SelectorExpr:
			id, ok := x.X.(*ast.Ident)
			if ok && timeName != "" && id.Name == timeName {
				switch x.Sel.Name {
				case "Now", "Since", "Until", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Sleep", "Local", "LoadLocation":
					bad = append(bad, fset.Position(x.Pos()).String()+": uses time."+x.Sel.Name)
				}
			}
		case *ast.GoStmt:
			bad = append(bad, fset.Position(x.Pos()).String()+": starts a goroutine")
		}
		return true
	})
	return bad
}
