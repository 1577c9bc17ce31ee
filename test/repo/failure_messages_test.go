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

func TestEveryFailureMessageHasAWord(t *testing.T) {
	t.Parallel()
	for path, source := range readRepoFilesMatching(t, regexp.MustCompile(`_test\.go$`)) {
		if strings.Contains(path, "/testdata/") {
			continue
		}
		for _, at := range findWordlessFailures(t, path, source) {
			t.Errorf("%s: this failure has no word: say what the test did, what it got and what it wanted", at)
		}
	}
}

func TestWordlessFailuresAreFound(t *testing.T) {
	t.Parallel()
	for statement, want := range map[string]int{
		`t.Fatalf("%+v, %v", got, err)`:          1,
		`c.t.Errorf("%-8s:\n\t%.2f", name, got)`: 1,
		`t.Fatal()`:                              1,
		`b.Fatal(got, err)`:                      1,
		`t.Errorf("status = %d, want 200", got)`: 0,
		`t.Errorf("%s: " + "no response", name)`: 0,
		`t.Error("the handler ran again:", n)`:   0,
		`err := f.Error()`:                       0,
		`t.Fatal(err)`:                           0,
		`t.Fatalf(format, args...)`:              0,
		`use(fmt.Errorf("%w", err))`:             0,
	} {
		if got := findWordlessFailures(t, "x_test.go", "package x; func f() {"+statement+"}"); len(got) != want {
			t.Errorf("%s: found %d failures without a word, want %d", statement, len(got), want)
		}
	}
}

var (
	failureCall  = regexp.MustCompile(`(^|\.)(t|tb|rt|b|f)\.(Fatal|Error)f?$`)
	verbOrEscape = regexp.MustCompile(`%[^a-zA-Z%]*[a-zA-Z%]|\\.`)
	twoLetters   = regexp.MustCompile(`[a-zA-Z]{2}`)
)

// findWordlessFailures finds the failures that print only values. It leaves out those with one
// argument, since an error has its own words.
func findWordlessFailures(t *testing.T, path, source string) (found []token.Position) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, source, parser.SkipObjectResolution)
	if err != nil {
		t.Error(err)
		return nil
	}

	for node := range ast.Preorder(file) {
		statement, ok := node.(*ast.ExprStmt)
		if !ok {
			continue
		}
		call, ok := statement.X.(*ast.CallExpr)
		if !ok || !failureCall.MatchString(types.ExprString(call.Fun)) {
			continue
		}
		if len(call.Args) != 1 && !call.Ellipsis.IsValid() && !hasWordInLiteral(call.Args...) {
			found = append(found, positions.Position(call.Pos()))
		}
	}
	return found
}

func hasWordInLiteral(expressions ...ast.Expr) bool {
	for _, expression := range expressions {
		switch e := expression.(type) {
		case *ast.BasicLit:
			if twoLetters.MatchString(verbOrEscape.ReplaceAllString(e.Value, " ")) {
				return true
			}
		case *ast.BinaryExpr:
			if hasWordInLiteral(e.X, e.Y) {
				return true
			}
		}
	}
	return false
}
