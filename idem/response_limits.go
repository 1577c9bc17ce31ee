package idem

// MaxResponseBytes is the largest maxResponseBytes of a namespace. It counts the bytes of compact JSON.
const MaxResponseBytes = 1 << 20
