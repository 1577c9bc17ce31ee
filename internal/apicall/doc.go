// Package apicall sends calls to the HTTP API of a cluster, for package client and for the command
// line. It chooses the node, tells a node's response from anything else, and knows whether a call
// that failed may have been applied.
//
// DESIGN.md is a map of the package.
package apicall
