package repotest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"strings"
	"testing"
)

// A test that waits for a channel without a limit hangs its whole package when it should fail.
func TestChannelReceivesInTestsHaveATimeout(t *testing.T) {
	t.Parallel()
	const file = `{{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	for _, path := range goListLines(t, "-f", "{{range .TestGoFiles}}"+file+"{{range .XTestGoFiles}}"+file, "./...") {
		for _, at := range findReceivesWithoutTimeout(t, path, nil) {
			t.Errorf("%s: this receive has no time limit: use nodetest.Receive", at)
		}
	}
}

func TestChannelReceivesWithoutTimeoutAreFound(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]int{
		"<-done":                                 1,
		"go func() { use(<-a, <-b.c) }()":        2,
		"select { case <-a: <-b; default: }":     1,
		"<-time.After(1); <-t.C; <-ctx.Done()":   0,
		"synctest.Test(t, func() { <-done })":    0,
		"synctest.Test(t, func() {}); <-outside": 1,
	} {
		if got := findReceivesWithoutTimeout(t, "x_test.go", "package x; func TestX() {"+body+"}"); len(got) != want {
			t.Errorf("%s: found %v, want %d", body, got, want)
		}
	}
}

var timerOrContext = regexp.MustCompile(`^time\.After\(|\.C$|\.Done\(\)$`)

// findReceivesWithoutTimeout finds the bare receives in the Test functions of a file. It leaves out those
// in synctest.Test, which reports a deadlock by itself.
func findReceivesWithoutTimeout(t *testing.T, path string, source any) (found []token.Position) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}

	selectCases := map[ast.Node]bool{}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			return strings.HasPrefix(node.Name.Name, "Test")
		case *ast.CallExpr:
			return types.ExprString(node.Fun) != "synctest.Test"
		case *ast.CommClause:
			selectCases[node.Comm] = true
		case *ast.UnaryExpr:
			if node.Op == token.ARROW && !timerOrContext.MatchString(types.ExprString(node.X)) {
				found = append(found, positions.Position(node.Pos()))
			}
		}
		return !selectCases[node]
	})
	return found
}
