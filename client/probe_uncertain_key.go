package client

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"slices"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/barerefusal"
)

// Probe asks the service that does the work what happened to an uncertain key, and
// settles the key. A key is uncertain if its holder does not know the outcome or has
// died.
type Probe struct {
	Name string // who settles the key, as shown in its record and in the audit trail
	// Ask finds out what happened: by Question.Ask, or for example by a database query.
	// rec is the current record of the key. If the result is not certain, Ask must
	// return an error or an empty Finding.
	Ask func(ctx context.Context, rec *idem.Record) (Finding, error)
	// FinalAfter is how long the holder's doubt must have been known before a
	// not_applied counts. Choose the longest time in which a request that was sent can
	// still take effect, plus the replication lag of the data that the service reads
	// for its response. The Client measures it with its own clock from its first question
	// after the doubt; a new Client starts again. 0: not_applied counts only if the
	// Finding is Final.
	FinalAfter time.Duration
	// Client is the client that settles the key. Its credentials need the role
	// operator. nil: the Client that makes the call.
	Client *Client
}

// Finding is what the service knows about a key.
type Finding struct {
	// Verdict is committed or failed if the work has ended, and not_applied if it never
	// started. Any other value settles nothing.
	Verdict   string
	Response  jsontext.Value // what replays return; nil: nothing
	ErrorCode string         // only with failed
	// Final means that the service will refuse the key from now on. It matters for
	// not_applied, and for failed if there was an earlier attempt. Without it, a
	// request that is still in progress may take effect after the response.
	Final  bool
	Reason string // how this is known, for the audit trail
	Said   string // the response of the service, for people
}

// Probe asks once what happened to a key, and settles the key if the finding is certain.
// It returns nil if the key is not uncertain, or no longer uncertain; the record then
// has its status. It returns ErrUncertain, with the reason in its text, if the key
// remains uncertain. Then try again later. If a guard has left the key uncertain after a bare 401, 403, 407, 425
// or 429, nothing is asked until its lease has ended. The error's RetryAfter then says how long that takes.
//
// Several callers may use Probe for the same key at once. It settles only the attempt
// that was there before the question. A later attempt is not affected.
func (c *Client) Probe(ctx context.Context, key string, p *Probe) (*idem.Record, error) {
	by := c
	if p.Client != nil {
		by = &Client{p.Client.sharedClientState, c.namespace}
	}
	rec, readAt, err := by.getWithLogTime(ctx, GetRequest{Key: key})
	if err != nil || rec.Status != "uncertain" {
		return rec, err
	}
	if rec.Token == "" {
		return rec, &idem.Error{Code: idem.CodeForbidden, Detail: "a probe settles keys: its credentials need the role operator"}
	}
	age := time.Duration(0)
	if rec.DoubtedAt != "" {
		age = by.doubtAges.ageOf(doubtedAttemptID{by.api.Generation(), rec.Token})
	}
	if delay := barerefusal.ProbeDelay(rec, readAt); delay > 0 {
		later := newStillUncertainError("its request was refused, so the service is asked only when the lease has ended")
		later.RetryAfter = delay
		return rec, later
	}
	found, err := p.Ask(ctx, rec)
	if err != nil {
		return rec, apicall.WithCause(newStillUncertainError("the service does not say what became of it"), err)
	}
	if why := p.whyInconclusive(&found, rec, age); why != "" {
		return rec, newStillUncertainError(why)
	}
	return by.resolveWithFinding(ctx, rec, p.Name, &found)
}

func newStillUncertainError(why string) *idem.Error {
	return &idem.Error{Code: idem.CodeUncertain, Detail: why}
}

// whyInconclusive returns why a finding does not settle rec, or "" if it does. age is how long
// the holder's doubt had been known when the question was asked.
//
// If the service does not know the key, it may still get the request: the request can
// be in progress, or the holder may be about to send it. To release the key then would
// execute it twice. And if there was an earlier attempt, the service may mean that one
// when it says failed.
func (p *Probe) whyInconclusive(found *Finding, rec *idem.Record, age time.Duration) string {
	what := "the service has no trace of it yet"
	switch {
	case found.Verdict == "committed", found.Verdict == "failed" && rec.Attempt == 1:
		return ""
	case found.Verdict == "failed":
		what = "the service may mean the attempt before, which failed"
	case found.Verdict != "not_applied":
		return "the service does not say what became of it"
	}
	switch {
	case found.Final:
		return ""
	case rec.EffectID != "":
		return what + ", and it has an effect id: only a final response counts"
	case rec.DoubtedAt == "":
		return what + ", and its holder never said that it had stopped: only a final response counts"
	case p.FinalAfter <= 0:
		return what + ", and it is not known for how long a request can be under way"
	case age <= p.FinalAfter:
		return what + ", and a request may still be under way"
	}
	return ""
}

// resolveWithFinding settles the attempt of rec. It does not set Sure: before the lease has ended,
// only a person may release a key.
func (c *Client) resolveWithFinding(ctx context.Context, rec *idem.Record, name string, found *Finding) (*idem.Record, error) {
	req := ResolveRequest{
		Key: rec.Key, Token: rec.Token, Verdict: found.Verdict, AllAttempts: found.Final && rec.EffectID != "",
		Actor:  cmp.Or(sanitizeToOneLine(name, idem.MaxActorLength), "a probe"),
		Reason: cmp.Or(sanitizeToOneLine(found.Reason, idem.MaxReasonLength), "the service says so"),
	}
	switch found.Verdict {
	case "not_applied":
		req.ExpectedVersion = rec.Version
	case "failed":
		if idem.CheckErrorCode(found.ErrorCode) == nil {
			req.ErrorCode = found.ErrorCode
		}
	}
	if found.Response != nil && found.Verdict != "not_applied" {
		req.Response = found.Response
	}

	s, err := c.Resolve(ctx, req)
	if (errors.Is(err, ErrTooLarge) || errors.Is(err, ErrInvalid)) && req.Response != nil {
		req.Response = nil // the effect has happened, so record it without the response
		s, err = c.Resolve(ctx, req)
	}
	if err != nil {
		return rec, err
	}
	return s.Record, nil
}

// permanentProbeCodes are the codes of errors that a retry of the probe does not change.
var permanentProbeCodes = []idem.Code{idem.CodeInvalidRequest, idem.CodeUnauthorized, idem.CodeForbidden, idem.CodeNotFound}

// probeUntilSettled asks about a key until it is settled or patience has passed. It asks at least
// once, for which it has the client's budget.
func (c *Client) probeUntilSettled(ctx context.Context, key string, p *Probe, patience time.Duration) (*idem.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, max(patience, c.api.Budget))
	defer cancel()
	until, pauses := time.Now().Add(patience), c.api.Jitter()
	for {
		rec, err := c.Probe(ctx, key, p)
		if err == nil {
			return rec, nil
		}
		if p := asIdemError(err); p != nil && slices.Contains(permanentProbeCodes, p.Code) {
			return nil, err
		}
		d := pauses.NextBackOff()
		if time.Until(until) < d || apicall.Pause(ctx, d) != nil {
			return nil, err
		}
	}
}

// probeOwnUncertainRun finds out the result of a run that did not know it. It returns the record,
// and the error for Do.
func (c *Client) probeOwnUncertainRun(
	ctx context.Context, call *Call, attempt uint32, doubt *UncertainError, value any,
) (*idem.Record, error) {
	rec, err := c.probeUntilSettled(ctx, doubt.Key, call.Probe, call.Wait)
	switch {
	case err != nil:
		c.log.Warn("a run is uncertain, and the probe could not find its outcome", "cause", err)
	case rec.Attempt != attempt: // a later attempt, perhaps by another caller
	case rec.Status == "committed", rec.Status == "failed":
		return rec, c.decodeReplayedOutcome(rec, value)
	case rec.Status == "released":
		return nil, &NotStartedError{doubt.Key, doubt.Err}
	}
	return nil, doubt
}
