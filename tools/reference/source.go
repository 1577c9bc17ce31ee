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

// source is the product's Go files by their folder, without tests.
type source map[string][]*ast.File

func readSource(root string) (source, error) {
	code, positions := source{}, token.NewFileSet()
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

// find returns the nodes of type T in the trees, in the order of the source.
func find[T, Tree ast.Node](trees ...Tree) (found []T) {
	for _, tree := range trees {
		for n := range ast.Preorder(tree) {
			if t, ok := n.(T); ok {
				found = append(found, t)
			}
		}
	}
	return found
}

// texts returns the string literals in the trees.
func texts[Tree ast.Node](trees ...Tree) (found []string) {
	for _, lit := range find[*ast.BasicLit](trees...) {
		if s, err := strconv.Unquote(lit.Value); err == nil {
			found = append(found, s)
		}
	}
	return found
}

// text returns the value of a string literal, or of a sum of them.
func text(e ast.Expr) string { return strings.Join(texts(e), "") }

// lastName returns Name for the expressions Name and pkg.Name.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
