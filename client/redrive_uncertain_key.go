package client

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// AllAttempts marks an error of Failed or FailedWith as true for every attempt with
// this Attempt.EffectID. Use it for a failure that the receiver has stored under the
// id. Without it, a failure in a redrive leaves the key
// uncertain, because an earlier attempt may have succeeded. Any other error is
// returned as it is.
func AllAttempts(err error) error {
	_, marked := findNotStartedOrFailedMark(err)
	if marked == nil {
		return err
	}
	all := *marked
	all.allAttempts = true
	return &all
}

// OwnEffectID leaves Attempt.EffectID empty if the cluster cannot redrive yet. It is
// for programs that then send the receiver an id of their own, as a gateway sends its
// caller's key.
func OwnEffectID() DoOption { return func(o *doOptions) { o.ownEffectID = true } }

var errUpgradeNeeded = newSentinelError(idem.CodeUpgradeNeeded)

// isRedriveUnsupported reports whether a reserve was refused because the cluster is below
// feature level 3.
func isRedriveUnsupported(err error) bool {
	return errors.Is(err, errUpgradeNeeded) || isUnknownFieldError(err, "redriveFor")
}

var warnOfNoRedrive sync.Once

// claimDroppingUnsupportedRedrive claims the key, without RedriveFor if the cluster does not know it.
func (c *Client) claimDroppingUnsupportedRedrive(ctx context.Context, call *Call, o doOptions) (*Reservation, error) {
	res, err := c.claimKey(ctx, call, o.failOpen)
	if call.RedriveFor == 0 || !isRedriveUnsupported(err) {
		return res, err
	}

	if !o.ownEffectID {
		ns, unknown := c.GetNamespace(ctx)
		if unknown != nil {
			return nil, unknown
		}
		if p := ns.Policy.OnLeaseExpiry; p != nil && *p == "rerun" {
			needed := &idem.Error{
				Code:    idem.CodeUpgradeNeeded,
				Applied: idem.AppliedNo,
				Detail: "RedriveFor needs feature level 3 under onLeaseExpiry: rerun, " +
					"where each rerun would get another effect id",
			}
			return nil, fmt.Errorf("%w: %w", needed, err) // older nodes say invalid_request
		}
	}

	warnOfNoRedrive.Do(func() {
		c.log.Warn("uncertain keys are not redriven until the cluster is at feature level 3: upgrade all nodes, then run onced upgrade finish")
	})
	plain := *call
	plain.RedriveFor = 0
	return c.claimKey(ctx, &plain, o.failOpen)
}

// newLoggedRandomEffectID returns an id for a run that the cluster has given none. Only the
// log can tell a person which id the receiver has seen.
func (c *Client) newLoggedRandomEffectID(a *Attempt) string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // it never fails
	id := hex.EncodeToString(b[:])
	c.log.Info("the cluster gave no effect id, so this run has a random one", "key", a.Key, "effect_id", id)
	return id
}

// setEffectIDAndRedrives copies the effect of a grant into its claim.
func (claim *Claim) setEffectIDAndRedrives(ans *keyResponse) {
	claim.EffectID, claim.Redrives = ans.EffectID, ans.Redrives
	if ans.RedriveUntil != "" {
		claim.RedriveUntil, _ = time.Parse(time.RFC3339, ans.RedriveUntil) // zero if it is no time
	}
}

// releaseOrDoubtUnusedClaim ends a claim under which nothing ran. A redrive becomes uncertain again,
// because an earlier attempt may have run.
func (c *Client) releaseOrDoubtUnusedClaim(ctx context.Context, claim *Claim, reason string) (err error) {
	if claim.Redrives > 0 {
		_, err = c.Doubt(ctx, DoubtRequest{
			Key:    claim.Key,
			Token:  claim.Token,
			Reason: "a redrive did not start; an earlier attempt may have taken effect",
		})
	} else {
		_, err = c.releaseFailingOnStaleToken(ctx, claim, reason, false)
	}
	return err
}

// releaseFailingOnStaleToken is Release for Do. A stale token stays an error even after a lost response:
// the release may have been lost too, and a redrive may have taken over.
func (c *Client) releaseFailingOnStaleToken(
	ctx context.Context, claim *Claim, reason string, unbound bool,
) (*Settlement, error) {
	return c.sendSettle(ctx, "release", "released", &idem.SettleRequest{
		Key: &claim.Key, Token: &claim.Token, Reason: reason, Unbound: unbound,
	})
}

// isTakenOverByRedrive reports whether err, the response to a release, means that a redrive may have run.
func (claim *Claim) isTakenOverByRedrive(err error) bool {
	return claim.EffectID != "" && errors.Is(err, ErrStaleToken)
}
