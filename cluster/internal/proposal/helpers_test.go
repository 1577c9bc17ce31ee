package proposal

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/onced/onced/fsm"
	"github.com/onced/onced/fsm/fsmpb"
)

var attemptCounter atomic.Uint64

func reserveCmd(key string) *fsm.Command {
	return &fsm.Command{
		Op: fsmpb.Op_OP_RESERVE, Namespace: "default", Key: key, RequestDigest: "sha256-0",
		AttemptId: fmt.Sprintf("attempt-%012d", attemptCounter.Add(1)),
	}
}

func commitCmd(key string, token uint64) *fsm.Command {
	return &fsm.Command{
		Op: fsmpb.Op_OP_COMMIT, Namespace: "default", Key: key, Token: token,
		Response: []byte(`{"ok":true}`), HasResponse: true, OutcomeDigest: "sha256-1",
	}
}

func reserveCmdsForKeyRange(from, to int) (cmds []*fsm.Command) {
	for i := from; i < to; i++ {
		cmds = append(cmds, reserveCmd(fmt.Sprintf("old-key-%06d", i)))
	}
	return cmds
}

// inBubble is synctest.Test for tests that close nodes. A node that closes during a write can leave the
// goroutine of AwaitFuture behind, and synctest would panic. TestMain reports every other goroutine that remains.
func inBubble(t *testing.T, test func(*testing.T)) {
	defer func() {
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "blocked goroutines remain") {
			panic(p)
		}
	}()
	synctest.Test(t, test)
}
