package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

// A joined batch holds the calls of callers who know nothing of each other. Each is
// answered, counted and logged as if it had come alone. A call that would hold up or fail
// the others is handed back, and nothing of it is applied.
const (
	joinedReplaysFirst = "replays-first"
	joinedAll          = "all"
)

// joinedResponses limits the responses in the answer to a joined batch, so that small
// answers do not wait for large ones.
const joinedResponses = 1 << 20

// again is the body of a call that is handed back. It says how to send it again.
type again string

func (a again) write(e *encoder) {
	e.raw("{")
	e.text(`"again":`, string(a))
	e.raw("}")
}

var (
	againJoined = batchResult{status: http.StatusTemporaryRedirect, body: again("joined")}
	againAlone  = batchResult{status: http.StatusTemporaryRedirect, body: again("alone")}
)

// takeJoined reads the parameter joined.
func (c *call) takeJoined() *idem.Error {
	how, given := c.query["joined"]
	if given && how != joinedReplaysFirst && how != joinedAll {
		return invalid("joined must be replays-first or all")
	}
	c.joined = how
	return nil
}

// replayingNode is a Node that can pick the replays from a list, without a quorum.
type replayingNode interface {
	ReplayEach(cmds []*fsm.Command) (d *fsm.Decision, answered []int)
}

// replaysAmong returns the replays that are to be answered before all else.
func (c *call) replaysAmong(cmds []*fsm.Command) (d *fsm.Decision, answered []int) {
	if n, ok := c.srv.node.(replayingNode); ok && c.joined == joinedReplaysFirst {
		return n.ReplayEach(cmds)
	}
	return nil, nil
}

// decideBatch proposes the commands of a batch. Joined claims end with the connection, as
// single ones do. Outcomes are recorded whether or not their sender is still there.
func (c *call) decideBatch(cmds []*fsm.Command) (*fsm.Decision, error) {
	keep := c.joined == "" || !slices.ContainsFunc(cmds, fsm.Tokenless)
	ctx := c.context(0, keep)
	defer ctx.end()
	d, fault := c.propose(ctx, cmds, func(cmds []*fsm.Command) (*fsm.Decision, error) { return c.proposeBatch(ctx, cmds) })
	if fault == nil || keep || !errors.Is(ctx.Err(), context.Canceled) {
		return d, fault
	}
	settling := slices.DeleteFunc(slices.Clone(cmds), fsm.Tokenless)
	if len(settling) == 0 {
		return nil, fault
	}
	d, err := c.decideBatch(settling)
	if err != nil {
		return nil, &idem.Error{Code: idem.CodeUnavailable, Applied: idem.AppliedUnknown}
	}
	all := *d
	all.Results = slices.Clone(d.Results)
	for i, cmd := range cmds {
		if fsm.Tokenless(cmd) {
			all.Results = slices.Insert(all.Results, i, fsm.Result{Code: idem.CodeUnavailable, Unknown: true})
		}
	}
	return &all, nil
}

// takeHeaders reads the members that stand for the headers of a joined reserve.
func (b *reserveItem) takeHeaders(c *call, cmd *fsm.Command) *idem.Error {
	if c.joined == "" && (b.Deadline != nil || b.Traceparent != nil) {
		return invalid("deadline and traceparent are allowed only in a joined batch")
	}
	if b.Traceparent != nil && idem.IsTraceparent(*b.Traceparent) {
		cmd.Traceparent = *b.Traceparent
	}
	if b.Deadline == nil {
		return nil
	}
	at, ok := parseDeadline(*b.Deadline)
	if !ok {
		return invalid("deadline must be a time, as Onced-Time gives them")
	}
	if c.notAfter == 0 || at < c.notAfter {
		cmd.NotAfterUs = int64(at)
	}
	return nil
}

func (b *reserveItem) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "deadline":
		return s.text(&b.Deadline, v)
	case "traceparent":
		return s.text(&b.Traceparent, v)
	}
	return b.reserveBody.take(s, name, v)
}
