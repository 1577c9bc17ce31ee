package recording

import "sync"

// BufferPool has the buffers through which responses are copied. They pass from caller
// to caller, so a writer must not keep the bytes that it is given.
type BufferPool struct{ pool sync.Pool }

type copyBuffer [32 << 10]byte

// Get implements httputil.BufferPool.
func (c *BufferPool) Get() []byte {
	if b, ok := c.pool.Get().(*copyBuffer); ok {
		return b[:]
	}
	return new(copyBuffer)[:]
}

// Put implements httputil.BufferPool.
func (c *BufferPool) Put(b []byte) { c.pool.Put((*copyBuffer)(b)) }
