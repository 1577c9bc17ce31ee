package keys

import (
	"fmt"

	"github.com/onced/onced/cmd/onced/internal/cli"
	"github.com/onced/onced/idem"
)

// noResponseWarning says what callers get for a key that was committed without a response.
const noResponseWarning = `A commit without --response records none, and none can be added later.
A retry does not run either way. Without a response it gets:
  from a gateway or middleware  409 idempotency_duplicate; a webhook is acknowledged
  from the HTTP API             200, with the verdict but no response
  from a client library         the error NotReplayable (in Go, ErrReplay) in place of the result
  from onced exec               exit code 0, and no output
`

// warnOfCommitWithoutResponse says what callers will get, before a commit without a response. It asks
// nothing, because scripts run the same command.
func warnOfCommitWithoutResponse(a *cli.App, verdict *idem.SettleRequest) {
	if verdict.Verdict == "committed" && verdict.Response == nil {
		fmt.Fprint(a.Stderr, noResponseWarning+"\n")
	}
}
