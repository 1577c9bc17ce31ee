//go:build released

package main

// The client of 0.1.0 has only Tx, and its errors have no window.
func hasRedriveWindow(error) bool { return false }
