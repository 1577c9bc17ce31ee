package gateway

import "sync"

// copyBufferPool has the buffers through which responses are copied. They pass from caller
// to caller, so a writer must not keep the bytes that it is given.
type copyBufferPool struct{ pool sync.Pool }

type copyBuffer [32 << 10]byte

// Get implements httputil.BufferPool.
func (c *copyBufferPool) Get() []byte {
	if b, ok := c.pool.Get().(*copyBuffer); ok {
		return b[:]
	}
	return new(copyBuffer)[:]
}

// Put implements httputil.BufferPool.
func (c *copyBufferPool) Put(b []byte) { c.pool.Put((*copyBuffer)(b)) }
