// Package race tests the clients of all languages against each other. They claim the
// same keys, on three real nodes with TLS and tokens, while the leader is killed, nodes
// are paused and connections are closed. And each replays what the others recorded. The
// tests need the build tag clients, Python, Node, and a JDK with the Java client on
// CLASSPATH. scripts/check/clients.sh runs them.
package race
