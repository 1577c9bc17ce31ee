// Package settle decides what the end of an attempt does to its key: commit, fail, release, or leave it
// uncertain. Policy.GatherFacts reads the facts from a response, and Policy.Decide turns facts into a
// Decision, row by row. A release lets the request run again, so a refusal such as 401 or 429 releases
// by default only with a sign that the service itself has refused.
//
// Everything here depends only on its arguments, and the caller carries the decision out. The package
// reads no clock, logs nothing and does not know the cluster. It has no goroutine and no lock.
package settle
