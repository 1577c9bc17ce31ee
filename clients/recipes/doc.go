// Package recipes has solutions for typical uses of onced, in Go, Python and
// TypeScript. Each file is meant to be copied, in Go together with sort.go and named.go.
// Their tests use package oncedtest.
package recipes
