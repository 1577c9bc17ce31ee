// Package rollback keeps a node from taking part with old data, with which keys would run twice.
// Checker does that, and its comment has the order of the calls, the goroutines and the locks.
// cluster/ROLLBACK.md lists every wait and refusal.
//
// The package reads and writes the witness files and the node's identity. It reads the archive, and writes
// there only where its cluster comes from. It asks other nodes through the port between them, and knows
// its own node only as a Host.
package rollback
