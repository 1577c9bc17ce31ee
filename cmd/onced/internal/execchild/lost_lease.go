package execchild

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sleep"
)

// The client stops renewing once a lease is lost. But half a job is worse than a late one, so the
// command goes on, and so do the renewals, until one of them gives a reason to stop it.

// stopIfClaimIsLost sends SIGTERM to the command once it must stop. leased ends when the lease is lost. Call
// finish when the command has ended: it returns why the command was stopped, or nil.
//
// A stopped command may end its own processes in good order. Those that outlive it, as the pipelines
// of a shell do, get SIGTERM from finish.
func (c *Child) stopIfClaimIsLost(leased context.Context, a client.Attempt, command *os.Process) (finish func() error) {
	running, ended := context.WithCancel(context.WithoutCancel(leased))
	stopped := make(chan error, 1)
	var processes []*os.Process

	cancelWarning := context.AfterFunc(leased, func() { // on its own, because stderr may block
		fmt.Fprintf(c.Warnings, "onced: the lease was lost while the command ran: %v\n", context.Cause(leased))
	})
	cancelWatch := context.AfterFunc(leased, func() {
		defer close(stopped)
		reason := c.renewUntilReasonToStop(running, a, context.Cause(leased))
		if reason == nil {
			return
		}
		processes = withDescendants(command) // once it has ended, they have another parent
		if command.Signal(syscall.SIGTERM) == nil {
			stopped <- reason
		}
	})

	return func() error {
		ended()
		cancelWarning()
		if cancelWatch() {
			return nil
		}
		reason := <-stopped
		if reason != nil {
			terminateWithDescendants(processes)
		}
		return reason
	}
}

// renewUntilReasonToStop returns the error of a renewal that must stop the command, or nil when ctx
// ends. err is that of the latest renewal.
func (c *Child) renewUntilReasonToStop(ctx context.Context, a client.Attempt, err error) error {
	lease, pause := a.Lease(), time.Duration(0)
	for !isReasonToStop(err, a, lease) {
		if sleep.For(ctx, pause) != nil {
			return nil
		}

		var extended *client.Extension
		extended, err = c.Client.Extend(ctx, client.ExtendRequest{Key: a.Key, Token: a.Token, Lease: c.Lease})
		pause = min(lease.Length()/3, time.Second)
		if err == nil {
			lease, pause = extended.Lease, extended.Lease.Length()/3
		}
	}
	return err
}

// isReasonToStop decides by the error of a renewal. An outage or a missing record is no reason.
func isReasonToStop(err error, a client.Attempt, lease client.Lease) bool {
	refusal, ok := errors.AsType[*idem.Error](err)
	if !ok {
		return false
	}
	switch refusal.Code {
	case idem.CodeStaleToken:
		return !isRestoredEarlierAttempt(refusal.Record, a)
	case idem.CodeAlreadySettled, idem.CodeCancelled:
		return true
	case idem.CodeUncertain: // the window for redrives is over, or somebody has reported a doubt
		return true
	case idem.CodeHeld:
		return !a.Exclusive()
	case idem.CodeUnauthorized, idem.CodeForbidden: // a takeover could not be noticed
		return !a.Exclusive() && lease.Remaining() == 0
	}
	return false
}

// isRestoredEarlierAttempt reports whether a restore has put the record of an ended attempt in the place of a's.
func isRestoredEarlierAttempt(r *idem.Record, a client.Attempt) bool {
	if r == nil || r.Attempt >= a.Number {
		return false
	}
	if r.Status == "pending" { // a takeover since the restore would have a later lease; timestamps sort as text
		return a.Previous != nil && r.LeaseExpiresAt <= a.Previous.LeaseExpiresAt
	}
	return slices.Contains([]string{"released", "uncertain", "expired"}, r.Status)
}
