//go:build !chaos

package cluster

// traceHashes adds nothing to onApplied, except in a build for fault runs.
func traceHashes(onApplied func(index, stateHash uint64)) func(index, stateHash uint64) {
	return onApplied
}
