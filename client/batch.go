package client

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

// MaxBatch is the largest number of operations in a batch.
const MaxBatch = 1000

// maxBatchCallBytes limits the operations of one call. A single operation may be larger.
const maxBatchCallBytes = 1 << 20

// BatchOperation is an operation that a batch can contain: a ReserveRequest,
// CommitRequest, FailRequest, ReleaseRequest, ExtendRequest, DoubtRequest,
// CancelRequest or ResolveRequest, or a pointer to one.
type BatchOperation interface {
	// batchItemBody returns the name and the body of the operation, as c sends it.
	batchItemBody(c *Client) (op string, body any, err error)
}

// BatchResult is the result of one operation. Exactly one field is set: Reservation,
// Extension or Settlement, whichever the operation returns in a call of its own, or
// Err.
type BatchResult struct {
	Reservation *Reservation
	Extension   *Extension
	Settlement  *Settlement
	Err         error
}

func (req ReserveRequest) batchItemBody(c *Client) (string, any, error) {
	if req.Wait != 0 {
		return "", nil, newInvalidRequestError("Wait is not allowed inside a batch")
	}
	w, err := req.toWire(c)
	return "reserve", w, err
}

func (req CommitRequest) batchItemBody(*Client) (string, any, error) {
	w, err := req.toWire()
	if err == nil {
		err = setOrOmitSettleResponse(w, req.Response, req.OmitResponse)
	}
	return "commit", w, err
}

func (req FailRequest) batchItemBody(*Client) (string, any, error) {
	w, err := req.toWire()
	if err == nil {
		err = setOrOmitSettleResponse(w, req.Response, req.OmitResponse)
	}
	return "fail", w, err
}

func (req ReleaseRequest) batchItemBody(*Client) (string, any, error) {
	w, err := req.toWire()
	return "release", w, err
}

func (req DoubtRequest) batchItemBody(*Client) (string, any, error) {
	w, err := req.toWire()
	return "doubt", w, err
}

func (req ExtendRequest) batchItemBody(*Client) (string, any, error) {
	w, err := newSettleRequest(req.Key, req.Token, req.ExpectedVersion, req.CorrelationID)
	if err == nil {
		w.Lease = formatOptionalDuration(req.Lease)
	}
	return "extend", w, err
}

func (req CancelRequest) batchItemBody(*Client) (string, any, error) {
	w := &idem.SettleRequest{Key: &req.Key, Reason: req.Reason, CorrelationID: req.CorrelationID}
	return "cancel", w, errorOrNil(idem.CheckKey(req.Key))
}

func (req ResolveRequest) batchItemBody(*Client) (string, any, error) {
	w, err := req.toWire()
	return "resolve", w, err
}

// batchItem is an operation in progress.
type batchItem struct {
	op        string
	sent      any // *idem.ReserveRequest or *idem.SettleRequest
	body      jsontext.Value
	result    BatchResult
	undecided bool
	request   any // of a reserve whose older forms have not been tried
}

// Batch sends up to MaxBatch independent operations in one call, which takes one round
// trip of the quorum. The operations are applied in order, and each sees the effects of
// those before it. A batch is not atomic: each operation has its own result, in the
// order of ops. A batch of more than 1 MiB takes several calls. A response that is too
// large is left out, as by Commit.
//
// Batch repeats only the operations that are still undecided, until its budget ends.
// Those that remain have ErrUnavailable as their Err. It also repeats replays whose
// recorded response did not fit into the batch; if one is still missing at the end,
// Record.ResponseLeftOut is set. Batch itself returns an error only if the whole batch
// was refused.
func (c *Client) Batch(ctx context.Context, ops ...BatchOperation) ([]BatchResult, error) {
	if len(ops) < 1 || len(ops) > MaxBatch {
		return nil, newInvalidRequestError(fmt.Sprintf("a batch of %d operations: 1 to %d are allowed", len(ops), MaxBatch))
	}

	items := make([]batchItem, len(ops))
	for i, op := range ops {
		if err := items[i].encode(c, op); err != nil {
			return nil, fmt.Errorf("operation %d of the batch: %w", i, err)
		}
	}

	ctx, cancel := c.api.WithBudget(ctx, 0)
	defer cancel()
	var last error
	for jitter := c.api.Jitter(); ; {
		retry, err := c.sendUndecidedItems(ctx, items)
		if err != nil {
			last = err
			break
		}
		for i := range items {
			items[i].retryWithRecordedDigest(ctx, c)
		}
		if countUndecided(items) == 0 || apicall.Pause(ctx, retry+jitter.NextBackOff()) != nil {
			break
		}
	}

	results := make([]BatchResult, len(items))
	undecided := 0
	for i := range items {
		if items[i].undecided && last != nil {
			items[i].result.Err = last
			undecided++
		}
		results[i] = items[i].result
	}
	if undecided == len(items) {
		return nil, last
	}
	return results, nil
}

func (it *batchItem) encode(c *Client, op BatchOperation) error {
	name, w, err := op.batchItemBody(c)
	if err != nil {
		return err
	}
	switch req := op.(type) {
	case ReserveRequest:
		it.request = req.Request
	case *ReserveRequest:
		it.request = req.Request
	}
	it.op, it.sent = name, w
	return it.prepareToSend()
}

func (it *batchItem) prepareToSend() error {
	b, err := encodeRequestBody(it.sent)
	if err != nil {
		return err
	}
	// Every body is an object with at least one member, the key.
	it.body, it.undecided = append(jsontext.Value(`{"op":"`+it.op+`",`), b[1:]...), true
	return nil
}

// retryWithRecordedDigest makes a reserve undecided again if its conflict is only with an older form
// of its request.
func (it *batchItem) retryWithRecordedDigest(ctx context.Context, c *Client) {
	if it.request == nil || !errors.Is(it.result.Err, ErrConflict) {
		return
	}
	w, key := it.sent.(*idem.ReserveRequest), ""
	if w.Key != nil {
		key = *w.Key
	}
	digest, err := c.findRecordedDigest(ctx, key, it.request, it.result.Err)
	if it.request = nil; err == nil {
		w.RequestHash = digest
		err = it.prepareToSend()
	}
	if err != nil {
		it.result.Err = err
	}
}

func countUndecided(items []batchItem) (n int) {
	for i := range items {
		if items[i].undecided {
			n++
		}
	}
	return n
}

// sendUndecidedItems sends the undecided operations, and returns the longest Retry-After that one of
// them got.
func (c *Client) sendUndecidedItems(ctx context.Context, items []batchItem) (retry time.Duration, err error) {
	var undecided []*batchItem
	for i := range items {
		if items[i].undecided {
			undecided = append(undecided, &items[i])
		}
	}
	return c.sendItemsInCallsThatFit(ctx, undecided)
}

// sendItemsInCallsThatFit halves items until a node, and any proxy before it, accepts their size.
func (c *Client) sendItemsInCallsThatFit(ctx context.Context, items []*batchItem) (retry time.Duration, err error) {
	size := 0
	for _, it := range items {
		size += len(it.body)
	}
	if len(items) == 1 || size <= maxBatchCallBytes {
		if retry, err = c.sendItemsInOneCall(ctx, items); !errors.Is(err, ErrTooLarge) {
			return retry, err
		}
	}

	if len(items) > 1 {
		if retry, err = c.sendItemsInCallsThatFit(ctx, items[:len(items)/2]); err != nil {
			return 0, err
		}
		later, err := c.sendItemsInCallsThatFit(ctx, items[len(items)/2:])
		return max(retry, later), err
	}

	it := items[0]
	w, _ := it.sent.(*idem.SettleRequest)
	if it.op != "commit" && it.op != "fail" || len(w.Response) == 0 {
		it.result, it.undecided = BatchResult{Err: err}, false
		return 0, nil
	}
	w.Response, w.ResponseOmitted = nil, true
	if err := it.prepareToSend(); err != nil {
		return 0, err
	}
	return c.sendItemsInCallsThatFit(ctx, items)
}

func (c *Client) sendItemsInOneCall(ctx context.Context, undecided []*batchItem) (retry time.Duration, err error) {
	var batch idem.BatchRequest
	for _, it := range undecided {
		batch.Operations = append(batch.Operations, it.body)
	}

	r, err := c.newPostRequest("batch", batch)
	if err != nil {
		return 0, err
	}

	err = c.api.Call(ctx, r, func(resp *apicall.Response) error {
		var decoded idem.BatchAnswer
		if err := json.Unmarshal(resp.Body, &decoded); err != nil || len(decoded.Results) != len(undecided) {
			return &unexpectedResponse{fmt.Sprintf("%d results to %d operations (%v)",
				len(decoded.Results), len(undecided), err)}
		}

		retry = 0
		for i, it := range undecided {
			wait, err := it.decodeIntoResult(&decoded.Results[i], resp)
			if err != nil {
				return err
			}
			retry = max(retry, wait)
		}
		return nil
	})
	return retry, err
}

// decodeIntoResult stores the result of the item. Without a decision, the item stays undecided.
func (it *batchItem) decodeIntoResult(res *idem.BatchResult, a *apicall.Response) (retry time.Duration, err error) {
	if res.Status/100 != 2 {
		var p idem.Problem
		if err := json.Unmarshal(res.Body, &p); err != nil || p.Code == "" {
			return 0, &unexpectedResponse{fmt.Sprintf("a result with status %d that is no problem (%v)", res.Status, err)}
		}
		problem := apicall.ProblemError(&p)
		if w, ok := it.sent.(*idem.ReserveRequest); ok {
			problem.AttemptID = w.AttemptID
		}
		it.result = BatchResult{Err: problem}
		it.undecided = isUndecidedCallError(problem)
		return problem.RetryAfter, nil
	}
	result, err := it.decodeSuccess(res, a)
	if err == nil {
		it.result = result
		// Ask again for a replay that did not fit into the batch.
		it.undecided = result.Reservation != nil && result.Reservation.Record.ResponseLeftOut
	}
	return 0, err
}

func (it *batchItem) decodeSuccess(res *idem.BatchResult, resp *apicall.Response) (BatchResult, error) {
	if w, ok := it.sent.(*idem.ReserveRequest); ok {
		r, err := decodeReservation(w, res.Status, res.Body, resp.Sent, false)
		if err == nil {
			r.Index = logIndexFromHeader(resp.Header)
		}
		return BatchResult{Reservation: r}, err
	}

	outcome := map[string]string{
		"commit": "committed", "fail": "failed", "release": "released",
		"extend": "extended", "doubt": "doubted", "cancel": "cancelled", "resolve": "resolved",
	}[it.op]
	if res.Status != http.StatusOK {
		return BatchResult{}, &unexpectedResponse{fmt.Sprintf("a %s answered %d", it.op, res.Status)}
	}
	decoded := new(keyResponse)
	if err := decoded.decodeAndCheck(res.Body, *it.sent.(*idem.SettleRequest).Key, outcome); err != nil {
		return BatchResult{}, err
	}

	if it.op == "extend" {
		lease, err := leaseFromResponse(decoded, resp.Sent)
		return BatchResult{Extension: &Extension{lease, new(decoded.record), logIndexFromHeader(resp.Header)}}, err
	}
	return BatchResult{
		Settlement: &Settlement{
			Outcome: decoded.Outcome, Record: new(decoded.record), Index: logIndexFromHeader(resp.Header),
		},
	}, nil
}
