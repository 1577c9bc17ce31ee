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
	n.withLock(n.panicIfAsked)
	return false, n.err
}

// The first token may have been revoked since.
func TestFirstAPITokenBootstrapsOnlyAnEmptyNode(t *testing.T) {
	t.Parallel()
	empty := startTestServer(t, func(o *Options) { o.Credentials = fsm.New(fsm.NewMemory()).Credentials })
	empty.request("POST", BootstrapPath, "", bearerHeader(firstToken)...).wantStatus(200)
	founded, _ := startServerWithAuth(t)
	for ts, token := range map[*testServer]string{empty: "another", founded: firstToken} {
		if got := ts.request("POST", BootstrapPath, "", bearerHeader(token)...).status; got != 401 {
			t.Errorf("bootstrap with the API token %s, which is not valid on this node: status = %d, want 401",
				token, got)
		}
	}
}

func TestBootstrapRefusedByAMemberGives409(t *testing.T) {
	t.Parallel()
	ts := startTestServer(t)
	ts.node.withLock(func() { ts.node.err = &idem.Error{Code: idem.CodeNodeConflict, Detail: "n2 has data"} })
	ts.request("POST", BootstrapPath, "").wantProblem(409, idem.CodeNodeConflict).wantDetail("n2 has data")
}
