package gateway

import (
	"time"

	"github.com/onced/onced/internal/timeouts"
)

// guardTimeouts has the fixed timeouts of a request. Each Guard has its own copy, so that a test
// can let one of them expire while the others are long.
type guardTimeouts struct {
	claim, whoami, preflight, settle, verdict time.Duration
}

func newGuardTimeouts() *guardTimeouts {
	return &guardTimeouts{
		claim:     timeouts.Of(claimTimeout),
		whoami:    timeouts.Of(whoamiTimeout),
		preflight: timeouts.Of(preflightTimeout),
		settle:    timeouts.Of(settleWait),
		verdict:   timeouts.Of(verdictWait),
	}
}
