package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strings"
)

// mutant is one bug: text around a piece of code. In that text, # stands for the mutant's id.
type mutant struct {
	id            int
	file          *sourceFile
	name          string // place, kind and code, with tabs between them
	from, to      int
	before, after string
	operator      edit // only a boundary changes the code itself
}

type sourceFile struct {
	name, packageName string
	text, checksum    string
	positions         *token.File
	mutants           []mutant
}

// keptCalls are never deleted. The race detector checks locks, and logs, spans and stopped timers decide nothing.
var keptCalls = regexp.MustCompile(`(^|\.)(R?Lock|R?Unlock|Warn|Info|Debug|warn\w*|\w*Span\w*|Stop)$|^(panic|cancel)$`)

func findMutants(name string) ([]mutant, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	set := token.NewFileSet()
	tree, err := parser.ParseFile(set, name, text, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	f := &sourceFile{name: name, packageName: tree.Name.Name, text: string(text), positions: set.File(tree.Pos())}
	f.checksum = fmt.Sprintf("crc%08x", crc32.ChecksumIEEE(text))
	ast.Inspect(tree, f.visit)
	slices.SortStableFunc(f.mutants, func(a, b mutant) int { return a.from - b.from })
	return f.mutants, nil
}

func (f *sourceFile) visit(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.GenDecl:
		return node.Tok != token.CONST
	case *ast.BlockStmt:
		f.deleteStatements(node.List)
	case *ast.CaseClause:
		f.deleteStatements(node.Body)
	case *ast.CommClause:
		f.deleteStatements(node.Body)
	case *ast.IfStmt:
		f.negate(node.Cond)
		if node.Else == nil {
			f.deleteExits(node.Body.List)
		}
	case *ast.SwitchStmt:
		f.mutateSwitch(node)
	case *ast.BinaryExpr:
		f.mutateOperation(node)
	}
	return true
}

func (f *sourceFile) negate(condition ast.Expr) {
	f.add("negate", condition, "(mutantOn(#) != bool(", "))")
}

func (f *sourceFile) deleteStatements(list []ast.Stmt) {
	for _, statement := range list {
		if f.canDelete(statement) {
			f.add("delete", statement, "if !mutantOn(#) { ", " }")
		}
	}
}

func (f *sourceFile) canDelete(statement ast.Stmt) bool {
	switch s := statement.(type) {
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	case *ast.ExprStmt:
		call, isCall := s.X.(*ast.CallExpr)
		return !isCall || !keptCalls.MatchString(f.code(call.Fun))
	case *ast.DeferStmt:
		return !keptCalls.MatchString(f.code(s.Call.Fun))
	case *ast.IncDecStmt, *ast.GoStmt, *ast.SendStmt:
		return true
	}
	return false
}

// deleteExits is only for a branch that can be bypassed. Elsewhere the compiler may need the return.
func (f *sourceFile) deleteExits(list []ast.Stmt) {
	for _, statement := range list {
		_, returns := statement.(*ast.ReturnStmt)
		branch, jumps := statement.(*ast.BranchStmt)
		if returns || jumps && branch.Tok != token.FALLTHROUGH {
			f.add("no-return", statement, "if !mutantOn(#) { ", " }")
		}
	}
}

func (f *sourceFile) mutateSwitch(s *ast.SwitchStmt) {
	hasDefault := slices.ContainsFunc(s.Body.List, func(c ast.Stmt) bool { return c.(*ast.CaseClause).List == nil })
	for _, statement := range s.Body.List {
		clause := statement.(*ast.CaseClause)
		if s.Tag == nil {
			for _, condition := range clause.List {
				f.negate(condition)
			}
		}
		if !hasDefault {
			f.deleteExits(clause.Body)
		}
	}
}

// mutateOperation makes mutants that call mutantOn only where they would change a value.
// So they meet only the tests that could catch them.
func (f *sourceFile) mutateOperation(e *ast.BinaryExpr) {
	switch e.Op {
	case token.LSS, token.LEQ, token.GTR, token.GEQ:
		m := f.add("boundary", e, fmt.Sprintf("mutantCompare(#, %q, ", e.Op), ")")
		m.operator = edit{at: f.positions.Offset(e.OpPos), removes: len(e.Op.String()), text: ","}
	case token.LAND:
		f.dropOperands(e, "drop-and", ") || mutantOn(#))")
	case token.LOR:
		f.dropOperands(e, "drop-or", ") && !mutantOn(#))")
	}
}

func (f *sourceFile) dropOperands(e *ast.BinaryExpr, kind, after string) {
	for _, operand := range []ast.Expr{e.X, e.Y} {
		if chain, ok := operand.(*ast.BinaryExpr); !ok || chain.Op != e.Op {
			f.add(kind, operand, "(bool(", after)
		}
	}
}

func (f *sourceFile) add(kind string, node ast.Node, before, after string) *mutant {
	f.mutants = append(f.mutants, mutant{
		file: f, name: fmt.Sprintf("%s\t%s\t%.110s", f.positions.Position(node.Pos()), kind, f.code(node)),
		from: f.positions.Offset(node.Pos()), to: f.positions.Offset(node.End()), before: before, after: after,
	})
	return &f.mutants[len(f.mutants)-1]
}

// code returns the source of node on one line.
func (f *sourceFile) code(node ast.Node) string {
	return strings.Join(strings.Fields(f.text[f.positions.Offset(node.Pos()):f.positions.Offset(node.End())]), " ")
}
