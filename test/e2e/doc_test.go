// Package e2e proves the product from outside: real processes of the real
// binary, asked over real HTTP and now and then over bare sockets. Figures are
// printed, never asserted; what is asserted is what docs/reference/semantics.md and docs/reference/api.md
// promise.
package e2e
