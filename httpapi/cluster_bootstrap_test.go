package httpapi

import (
	"context"
	"testing"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/idem"
)

const firstToken = "the-first-token"

func (n *fakeNode) FirstToken() []byte { return fsm.HashSecret(firstToken) }

func (n *fakeNode) Bootstrap(context.Context) (bool, error) {
	n.set(n.panicIfAsked)
	return false, n.err
}

// The first token may have been revoked since.
func TestTheFirstTokenCountsOnlyOnAnEmptyNode(t *testing.T) {
	t.Parallel()
	empty := newEdge(t, func(o *Options) { o.Credentials = fsm.New(fsm.NewMemory()).Credentials })
	empty.do("POST", BootstrapPath, "", bearing(firstToken)...).ok(200)
	founded, _ := guardedEdge(t)
	for e, token := range map[*edge]string{empty: "another", founded: firstToken} {
		if got := e.do("POST", BootstrapPath, "", bearing(token)...).status; got != 401 {
			t.Errorf("bootstrap with the API token %s, which is not valid on this node: status = %d, want 401", token, got)
		}
	}
}

func TestABootstrapThatAMemberRefuses(t *testing.T) {
	t.Parallel()
	e := newEdge(t)
	e.node.set(func() { e.node.err = &idem.Error{Code: idem.CodeNodeConflict, Detail: "n2 has data"} })
	e.do("POST", BootstrapPath, "").problem(409, idem.CodeNodeConflict).says("n2 has data")
}
