package client

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// maxResponseBytes is the largest limit of a namespace, in encoded bytes. A larger response is left out
// from the start.
const maxResponseBytes = idem.MaxResponseBytes

// CommitRequest records that an attempt was successful.
type CommitRequest struct {
	Key   string
	Token string
	// Response is the value that replays return, encoded as JSON. nil means no
	// response; use jsontext.Value("null") for null. A jsontext.Value is sent as it is.
	Response any
	// OmitResponse records that there was a response, without sending it.
	OmitResponse    bool
	TTL             time.Duration // how long the outcome is replayed; 0: as in the claim
	ExpectedVersion uint64        // 0: any version
	CorrelationID   string
}

// FailRequest records that an attempt failed for good. The failure is replayed, and the
// key is never executed again.
type FailRequest struct {
	Key             string
	Token           string
	ErrorCode       string // 1 to 128 printable ASCII characters
	Response        any    // as in CommitRequest
	OmitResponse    bool
	TTL             time.Duration
	ExpectedVersion uint64
	CorrelationID   string
	AllAttempts     bool // the failure holds for every attempt with the effect id; a redrive needs it
}

// ReleaseRequest frees a claimed key. Use it only if the work certainly was not done.
type ReleaseRequest struct {
	Key    string
	Token  string
	Reason string
	// Unbound allows the next claim to be for a different request, because this one was
	// refused before it had any meaning, for example for wrong credentials.
	Unbound         bool
	ExpectedVersion uint64
	CorrelationID   string
}

// DoubtRequest reports that the holder has stopped and does not know whether its work
// took effect.
type DoubtRequest struct {
	Key    string
	Token  string
	Reason string // for people; it is in the record of the key
	// Unbound says that the request may have come from anybody. If the attempt is resolved as not_applied, the
	// next claim may then be for a different request. Below feature level 9 it is dropped.
	Unbound         bool
	ExpectedVersion uint64
	CorrelationID   string
}

// ExtendRequest renews a lease, starting now.
type ExtendRequest struct {
	Key             string
	Token           string
	Lease           time.Duration // length of the lease; 0: the default of the namespace
	ExpectedVersion uint64
	CorrelationID   string
}

// CancelRequest makes sure that a key can never be executed. A key that is claimed or
// uncertain cannot be cancelled.
type CancelRequest struct {
	Key           string
	Reason        string // for the audit trail; required
	CorrelationID string
}

// ResolveRequest records what happened to an uncertain attempt. The call needs the role
// operator, and is in the audit trail.
type ResolveRequest struct {
	Key   string
	Token string // token of the attempt, as Get returns it to operators
	// Verdict is committed, failed or not_applied. not_applied means that the attempt
	// has had no effect, and can no longer take effect anywhere. Otherwise the work runs twice.
	Verdict string
	// Sure allows not_applied before the lease has ended. It means that nothing the
	// holder has sent can still take effect.
	Sure            bool
	Response        any
	ErrorCode       string // only with failed
	Reason          string // for the audit trail, like Actor; both are required
	Actor           string
	ExpectedVersion uint64
	CorrelationID   string
	// AllAttempts says that the verdict holds for every attempt with the effect id.
	// not_applied needs it if the record has one, and failed after a redrive.
	AllAttempts bool
}

// Settlement is the result of a call that settled a key, or gave it up.
type Settlement struct {
	Outcome string // committed, failed, released, doubted, cancelled, resolved
	Record  *idem.Record
	// Repeated means that an earlier call had already recorded the same outcome. It may
	// be false although an earlier try of this call was applied and its response was
	// lost.
	Repeated bool
	Index    uint64

	tooLarge       bool // the call with the response got status 413
	sharesResponse bool // Record.Response is the memory that was sent
}

// Extension is the result of Extend.
type Extension struct {
	Lease  Lease
	Record *idem.Record
	Index  uint64
}

// Commit records the outcome of the attempt that holds the token. Repeating it with the
// same outcome is safe and returns no error. ErrStaleToken means that another attempt
// holds the key now. ErrAlreadySettled means that another outcome was recorded; it is
// in the Record of the *idem.Error.
//
// If a node refuses the response because it is too large, Commit records the outcome
// without it. Record.ResponseOmitted is then set, here and in every replay.
func (c *Client) Commit(ctx context.Context, req CommitRequest) (*Settlement, error) {
	w, err := req.toWire()
	if err != nil {
		return nil, err
	}
	return c.settleWithResponse(ctx, "commit", "committed", w, req.Response, req.OmitResponse)
}

// Fail records that the attempt that holds the token failed for good. Otherwise it
// behaves like Commit.
func (c *Client) Fail(ctx context.Context, req FailRequest) (*Settlement, error) {
	w, err := req.toWire()
	if err != nil {
		return nil, err
	}
	return c.settleWithResponse(ctx, "fail", "failed", w, req.Response, req.OmitResponse)
}

// settleWithResponse records an outcome, without the response if that is too large.
func (c *Client) settleWithResponse(
	ctx context.Context, op, outcome string, w *idem.SettleRequest, response any, omit bool,
) (*Settlement, error) {
	if err := setOrOmitSettleResponse(w, response, omit); err != nil {
		return nil, err
	}
	s, err := c.sendSettle(ctx, op, outcome, w)
	if _, isCallers := response.(jsontext.Value); isCallers && s != nil && s.sharesResponse {
		s.Record.Response = s.Record.Response.Clone() // the caller may reuse its buffer
	}
	if !errors.Is(err, ErrTooLarge) || len(w.Response) == 0 {
		return s, err
	}
	// The effect has happened, and the record must say so. A response that does not fit
	// must not leave the key uncertain.
	w.Response, w.ResponseOmitted = nil, true
	if s, err = c.sendSettle(ctx, op, outcome, w); err == nil {
		s.tooLarge = true
	}
	return s, err
}

func setOrOmitSettleResponse(w *idem.SettleRequest, response any, omit bool) (err error) {
	if !omit {
		w.Response, err = encodeJSONValue("Response", response)
	}
	if len(w.Response) > maxResponseBytes {
		w.Response = w.Response.Clone() // it may be the caller's own
		omit = w.Response.Compact() != nil || len(w.Response) > maxResponseBytes
	}
	if omit {
		w.Response, w.ResponseOmitted = nil, true
	}
	return err
}

// Release frees the key that the token holds. ErrStaleToken means that the caller
// no longer holds the key. If the response to a release was lost and another attempt has
// claimed the key since, the release was successful, and Release returns no error.
func (c *Client) Release(ctx context.Context, req ReleaseRequest) (*Settlement, error) {
	w, err := req.toWire()
	if err != nil {
		return nil, err
	}
	s, repeated, err := c.sendSettleAndReportLostResponse(ctx, "release", "released", w)
	if repeated && errors.Is(err, ErrStaleToken) {
		return &Settlement{Outcome: "released", Record: asIdemError(err).Record, Repeated: true}, nil
	}
	return s, err
}

// Doubt reports that the holder of the token has stopped and does not know whether its
// work took effect. The key becomes uncertain at once, so it can be resolved without
// waiting for the end of the lease. The holder can still call Commit, Fail or Release.
// It can no longer extend its lease or reserve the key. If the namespace lets others
// take over (onLeaseExpiry: rerun), they can do so when the lease has ended, not
// earlier.
func (c *Client) Doubt(ctx context.Context, req DoubtRequest) (*Settlement, error) {
	w, err := req.toWire()
	if err != nil {
		return nil, err
	}
	return c.sendSettle(ctx, "doubt", "doubted", w)
}

// Extend renews the lease of the claim that has the token. It never shortens a lease.
// It also works after the lease has ended, unless somebody else has claimed the key.
// ErrStaleToken means that the claim is lost.
func (c *Client) Extend(ctx context.Context, req ExtendRequest) (*Extension, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	if req.Lease < 0 {
		return nil, newInvalidRequestError("Lease cannot be negative")
	}

	w.Lease = formatOptionalDuration(req.Lease)
	r, err := c.newPostRequest("extend", w)
	if err != nil {
		return nil, err
	}
	r.Op = "extend"

	var ext *Extension
	err = c.api.Call(ctx, r, func(resp *apicall.Response) error {
		decoded := new(keyResponse)
		if err := decoded.decodeAndCheck(resp.Body, req.Key, "extended"); err != nil {
			return err
		}
		lease, err := leaseFromResponse(decoded, resp.Sent)
		ext = &Extension{lease, new(decoded.record), logIndexFromHeader(resp.Header)}
		return err
	})
	if err != nil {
		return nil, err
	}
	return ext, nil
}

// Cancel makes sure that a key can never be executed, even if a request for it arrives
// later.
func (c *Client) Cancel(ctx context.Context, req CancelRequest) (*Settlement, error) {
	if err := idem.CheckKey(req.Key); err != nil {
		return nil, err
	}
	return c.sendSettle(ctx, "cancel", "cancelled", &idem.SettleRequest{
		Key: &req.Key, Reason: req.Reason, CorrelationID: req.CorrelationID,
	})
}

// Resolve records what happened to an uncertain attempt.
func (c *Client) Resolve(ctx context.Context, req ResolveRequest) (*Settlement, error) {
	w, err := req.toWire()
	if err != nil {
		return nil, err
	}
	return c.sendSettle(ctx, "resolve", "resolved", w)
}

func (req *CommitRequest) toWire() (*idem.SettleRequest, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	return w, validateAndSetSettleTTL(w, req.TTL)
}

func (req *FailRequest) toWire() (*idem.SettleRequest, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	if err := idem.CheckErrorCode(req.ErrorCode); err != nil {
		return nil, err
	}
	w.ErrorCode, w.AllAttempts = req.ErrorCode, req.AllAttempts
	return w, validateAndSetSettleTTL(w, req.TTL)
}

func validateAndSetSettleTTL(w *idem.SettleRequest, ttl time.Duration) error {
	if ttl < 0 {
		return newInvalidRequestError("TTL cannot be negative")
	}
	w.TTL = formatOptionalDuration(ttl)
	return nil
}

func (req *ReleaseRequest) toWire() (*idem.SettleRequest, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	w.Reason, w.Unbound = req.Reason, req.Unbound
	return w, nil
}

func (req *DoubtRequest) toWire() (*idem.SettleRequest, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	w.Reason, w.Unbound = req.Reason, req.Unbound
	return w, nil
}

func (req *ResolveRequest) toWire() (*idem.SettleRequest, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err != nil {
		return nil, err
	}
	w.Verdict, w.ErrorCode, w.Reason, w.Actor, w.Sure = req.Verdict, req.ErrorCode, req.Reason, req.Actor, req.Sure
	w.AllAttempts = req.AllAttempts
	w.Response, err = encodeJSONValue("Response", req.Response)
	return w, err
}

// newSettleRequest starts the body of a call that requires a token.
func newSettleRequest(key, token string, version uint64, correlation string) (*idem.SettleRequest, error) {
	if err := idem.CheckKey(key); err != nil {
		return nil, err
	}
	if _, err := idem.ParseToken(token); err != nil {
		return nil, err
	}
	w := &idem.SettleRequest{Key: &key, Token: &token, CorrelationID: correlation}
	if version != 0 {
		w.ExpectedVersion = &version
	}
	return w, nil
}

func (c *Client) newPostRequest(op string, w any) (*apicall.Request, error) {
	b, err := encodeRequestBody(w)
	if err != nil {
		return nil, err
	}
	return &apicall.Request{
		Method: http.MethodPost,
		Path:   c.namespaceURLPath(op),
		Body:   b,
		Claims: op == "cancel" || op == "batch",
	}, nil
}

// newSettleCall is newPostRequest, but does not copy the large response of a commit or a failure into the body.
func (c *Client) newSettleCall(op string, w *idem.SettleRequest) (*apicall.Request, error) {
	if op == "resolve" || len(w.Response) < apicall.MinLentBytes || !idem.PlainCompact(w.Response) && !w.Response.IsValid() {
		return c.newPostRequest(op, w)
	}
	rest := *w
	rest.Response = nil
	r, err := c.newPostRequest(op, &rest)
	if err == nil {
		r.Member = apicall.LendMember("response", w.Response)
	}
	return r, err
}

// sendSettle sends a call that has only one possible outcome besides an error.
func (c *Client) sendSettle(ctx context.Context, op, outcome string, w *idem.SettleRequest) (*Settlement, error) {
	s, _, err := c.sendSettleAndReportLostResponse(ctx, op, outcome, w)
	return s, err
}

// sendSettleAndReportLostResponse is sendSettle, and also reports whether a try without a response
// may have been applied.
func (c *Client) sendSettleAndReportLostResponse(
	ctx context.Context, op, outcome string, w *idem.SettleRequest,
) (s *Settlement, repeated bool, err error) {
	r, err := c.newSettleCall(op, w)
	if err != nil {
		return nil, false, err
	}
	defer r.Member.TakeBack()
	if r.Member == nil && (op == "commit" || op == "fail" || op == "release" || op == "doubt") {
		r.Op = op
	}
	err = c.api.Call(ctx, r, func(a *apicall.Response) error {
		ans := new(keyResponse)
		if err := ans.decodeAndCheck(a.Body, *w.Key, outcome); err != nil {
			return err
		}
		if a.EchoSkipped {
			ans.record.Response = slices.Clip(w.Response)
		}
		s = &Settlement{
			Outcome: ans.Outcome, Record: new(ans.record),
			Repeated: a.Replayed, Index: logIndexFromHeader(a.Header), sharesResponse: a.EchoSkipped,
		}
		return nil
	})
	return s, r.Unsure, err
}
