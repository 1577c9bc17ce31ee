// Package latest passes a value from the goroutine that finds it to those that must not wait for it.
// It has no goroutine and no lock.
package latest

import "sync/atomic"

// Value holds the latest value from one source. It is zero until the first Set.
type Value[T any] struct{ last atomic.Pointer[T] }

// Set replaces the value.
func (v *Value[T]) Set(value T) { v.last.Store(&value) }

// Get returns the value that was set last.
func (v *Value[T]) Get() (value T) {
	if last := v.last.Load(); last != nil {
		value = *last
	}
	return value
}
