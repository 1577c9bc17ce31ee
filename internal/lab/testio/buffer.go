// Package testio has a listener and an output in memory, for tests.
package testio

import (
	"strings"
	"sync"
)

// Buffer is a log or an output that a test can read while others write to it.
type Buffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns all that was written.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// CountLinesWith counts the lines that contain all of the words.
func (b *Buffer) CountLinesWith(words ...string) (n int) {
	for line := range strings.Lines(b.String()) {
		all := true
		for _, w := range words {
			all = all && strings.Contains(line, w)
		}
		if all {
			n++
		}
	}
	return n
}
