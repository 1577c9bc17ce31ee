package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
)

// sourceFiles is the product's Go files by their folder, without tests.
type sourceFiles map[string][]*ast.File

func readSource(root string) (sourceFiles, error) {
	code, positions := sourceFiles{}, token.NewFileSet()
	for _, top := range []string{"cluster", "cmd/onced", "gateway", "httpapi", "idem", "internal"} {
		err := filepath.WalkDir(filepath.Join(root, top), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.Name() == "testdata":
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}

			dir, err := filepath.Rel(root, filepath.Dir(path))
			if err != nil {
				return err
			}
			file, err := parser.ParseFile(positions, path, nil, parser.ParseComments|parser.SkipObjectResolution)
			code[filepath.ToSlash(dir)] = append(code[filepath.ToSlash(dir)], file)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return code, nil
}

// findNodes returns the nodes of type T in the trees, in the order of the source.
func findNodes[T, Tree ast.Node](trees ...Tree) (found []T) {
	for _, tree := range trees {
		for n := range ast.Preorder(tree) {
			if t, ok := n.(T); ok {
				found = append(found, t)
			}
		}
	}
	return found
}

// stringLiterals returns the string literals in the trees.
func stringLiterals[Tree ast.Node](trees ...Tree) (found []string) {
	for _, lit := range findNodes[*ast.BasicLit](trees...) {
		if s, err := strconv.Unquote(lit.Value); err == nil {
			found = append(found, s)
		}
	}
	return found
}

// stringValue returns the value of a string literal, or of a sum of them.
func stringValue(e ast.Expr) string { return strings.Join(stringLiterals(e), "") }

// unqualifiedName returns Name for the expressions Name and pkg.Name.
func unqualifiedName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
