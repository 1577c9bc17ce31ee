// Package identity says who a node is, and decides which other nodes it accepts.
//
// Raft knows a node by its id. In addition, identity.json keeps a random instance that was made with the
// data directory, the cluster's id, and the instances of the other nodes. The file is outside the log. It
// has a checksum, is replaced as a whole, and is synced with its directory.
//
// Every connection between nodes, also raft's own, opens with a handshake. Its rules are pure functions of
// an Identity: start at checkHello. They refuse another cluster, an unknown node, and a known node with
// another instance. A wiped disk under an old name has forgotten its votes, and must not vote again.
//
// The package touches only the data directory, and has no goroutine. Store.writing orders the updates,
// and under it comes Store.identityMu, which is never held during a write.
package identity
