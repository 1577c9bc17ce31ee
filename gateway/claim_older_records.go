package gateway

import (
	"context"
	"errors"
	"slices"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// Releases up to 0.9.0 compared less: fewer cookies, no Host unless preserve-host was set, and neither method
// nor path under an operation. Their forms of a request are tried only against a record that has been read and
// has no digestVersion. Against any other, they would take different requests for the same.

func isFromOlderRelease(rec *idem.Record) bool { return rec.DigestVersion == 0 }

// hasEffectID does not read Record.EffectID, which not every role sees.
func hasEffectID(rec *idem.Record) bool { return rec.RedriveUntil != "" }

// readRefusingRecord returns the record because of which the call was refused, or nil. It returns an error
// only if the cluster has not decided, because the refusal would tell the caller not to retry.
func (c *claim) readRefusingRecord(ctx context.Context, on *client.Client, refusal error) (*idem.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, c.g.timeouts.Load().claim)
	defer cancel()
	rec, err := on.Get(ctx, client.GetRequest{Key: blockingKeyFromError(refusal, c.call.Key)})
	switch {
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrOverloaded):
		return nil, err
	case err != nil:
		return nil, nil
	}
	return rec, nil
}

// findOlderHashes returns the other credential hashes that the refusing record may have for this caller.
func (c *claim) findOlderHashes(ctx context.Context, on *client.Client, refusal error) (hashes []string, err error) {
	q, namespace := c.in.HTTP, c.ns.Namespace()
	unsigned := c.rule.extractCredentials(q, c.rule.credentialCookies(q)) // 0.1.0 left the signer out
	signed := c.rule.appendSignerToCredentials(slices.Clip(unsigned), q.Header)
	// A caller that this guard identifies itself never gets the outcome of a request without credentials.
	needsCredentials := c.rule.effectiveCallerRule(c.policy).Kind != c.policy.callers.current.Kind

	for _, credentials := range [][]byte{signed, unsigned} {
		if slices.Equal(credentials, c.comparedCredentials()) || credentials == nil && needsCredentials {
			continue
		}
		for _, key := range c.credentialKeys {
			if hash := c.g.credentialHash(q, credentials, namespace, namespace, key); !slices.Contains(hashes, hash) {
				hashes = append(hashes, hash)
			}
		}
	}
	if hashes == nil {
		return nil, nil
	}

	rec, err := c.readRefusingRecord(ctx, on, refusal)
	if rec == nil || !isFromOlderRelease(rec) {
		return nil, err
	}
	return hashes, nil
}

// unbindOlderReleasedKey frees a key that an older release has released for this same request, so that its next
// record has today's digest. It leaves a key with an effect id, which lasts only while the digest stays the same.
// It reports whether it has tried. The call then has its own form again, because a duplicate may have been first.
func (c *claim) unbindOlderReleasedKey(ctx context.Context, on *client.Client, rec *idem.Record) bool {
	if !isFromOlderRelease(rec) || rec.Status != "released" || hasEffectID(rec) || c.triedUnbindingOlderKey {
		return false
	}
	c.triedUnbindingOlderKey = true
	if !c.unbindReleasedKey(ctx, on, rec) {
		c.setOwnOperationAndRequest()
	}
	return true
}

// adoptOlderFormOfUnboundKey precedes the first try. A key that was released unbound, as after a 401, causes no
// conflict. Today's digest would silently get another effect id, although the release may have been wrong.
// So it returns an error if the cluster cannot say whether there is such a record.
func (c *claim) adoptOlderFormOfUnboundKey(ctx context.Context, on *client.Client) error {
	hasOlderForm := c.rule.Operation != "" || c.digestHasHostAtGateway() && !c.comparesOnlyID || c.queryDigest != ""
	if c.call.RedriveFor == 0 || c.call.Key == "" || !hasOlderForm {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.g.timeouts.Load().claim)
	defer cancel()
	// A local read is cheap, and does not delay a replay while there is no quorum.
	rec, err := on.Get(ctx, client.GetRequest{Key: c.call.Key, Local: true})
	if errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrOverloaded) {
		return err
	}
	if err != nil || !rec.Unbound || !hasEffectID(rec) || !isFromOlderRelease(rec) {
		return nil
	}

	if c.rule.webhookVerifier != nil {
		if samePath, sameQuery := c.comparePathAndQueryWithRecord(rec); !samePath || !sameQuery {
			return nil
		}
	} else if rec.Operation != c.call.Operation {
		return nil
	}
	if !c.comparesOnlyID {
		request := c.findFormerSettingsDigestInput(rec)
		if request == nil {
			return nil
		}
		c.call.Request = request
	}
	c.call.Operation, c.queryDigest = rec.Operation, queryDigestPattern.FindString(rec.Operation)
	return nil
}

// digestHasHostAtGateway reports whether the digest has a Host that older releases left out by default.
func (c *claim) digestHasHostAtGateway() bool {
	return c.rule.Upstream != nil && c.rule.comparesHost(c.in.HTTP)
}
