package apply

import (
	"fmt"
	"sync/atomic"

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
