// Package errcode is the one table of error codes. Nodes and guards take their statuses and
// titles from it, the commands their exit codes, and onced explain and the reference their
// texts.
package errcode

import (
	"time"

	"github.com/onced/onced/idem"
)

// The exit codes of a command that gets an error.
const (
	ExitInternal    = 1
	ExitUsage       = 2
	ExitUnavailable = 3
	ExitNotFound    = 4
	ExitConflict    = 5
	ExitInFlight    = 6
	ExitUncertain   = 7
	ExitDenied      = 8
	ExitExpired     = 9
)

// Entry describes one code.
type Entry struct {
	Code  idem.Code
	Node  *NodeResponse  // nil: no node sends it
	Guard *GuardResponse // nil: the callers of a guarded service never see it
	Exit  int
	// Causes has a summary in its first sentence, and then every cause.
	Causes string
	Remedy string
}

// NodeResponse is how a node sends a code.
type NodeResponse struct {
	Status     int
	Title      string
	Detail     string        // used if the error has none
	RetryAfter time.Duration // used if the error sets none; 0: no Retry-After
}

// GuardResponse is how a gateway or middleware sends a code.
type GuardResponse struct {
	Status int
	Title  string
}

// Status returns the HTTP status at a node, or at a guard if no node sends the code.
func (e *Entry) Status() int {
	if e.Node != nil {
		return e.Node.Status
	}
	return e.Guard.Status
}

var byCode = func() map[idem.Code]*Entry {
	m := map[idem.Code]*Entry{}
	for _, e := range All {
		m[e.Code] = e
	}
	return m
}()

// Find returns the entry of a code, or nil.
func Find(code idem.Code) *Entry { return byCode[code] }

// AtNode returns how a node sends a code, or nil.
func AtNode(code idem.Code) *NodeResponse {
	if e := byCode[code]; e != nil {
		return e.Node
	}
	return nil
}

// AtGuard returns how a guard sends a code, or nil.
func AtGuard(code idem.Code) *GuardResponse {
	if e := byCode[code]; e != nil {
		return e.Guard
	}
	return nil
}
