// Package timeouts lets tests on real sockets lengthen the fixed timeouts that a busy machine would
// miss. No flag or variable reaches it. Never pass a lease through it, or any time that safety needs.
package timeouts

import "time"

// Of returns its argument. Only nodetest.LengthenTimeouts replaces it.
var Of = func(timeout time.Duration) time.Duration { return timeout }
