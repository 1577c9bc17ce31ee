package bench

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
)

// batchBuffers holds the buffers that a client reuses from batch to batch.
type batchBuffers struct {
	request []byte
	keys    []benchKey
	tokens  [][tokenLength]byte
	lengths []int // length of each token; 0: not granted
}

// lengthDigits is the width of the Content-Length of a batch, which is filled in
// when the body is complete.
const lengthDigits = 9

// sendBatch sends n operations, which add appends one by one, and calls got with the
// response to each, in order. It does not send an empty batch.
func (c *loadClient) sendBatch(
	ctx context.Context, n int, add func(to []byte, i int) []byte, got func(i, status int, body []byte),
) error {
	if n == 0 {
		return nil
	}

	conn := c.nextConn()
	b := append(c.batch.request[:0], conn.head("/batch", 0)...)
	// The head ends with the length 0 and two line ends.
	b = append(b[:len(b)-5], "000000000\r\n\r\n"...)
	body := len(b)

	b = append(b, `{"operations":[`...)
	for i := range n {
		if i > 0 {
			b = append(b, ',')
		}
		b = add(b, i)
	}
	b = append(b, `]}`...)
	copy(b[body-4-lengthDigits:], fmt.Sprintf("%0*d", lengthDigits, len(b)-body))
	c.batch.request = b

	status, response, err := conn.roundTrip(ctx, b)
	if err != nil {
		return err
	}
	if status != 200 {
		return errorFromResponse(status, response)
	}
	return forEachBatchResult(response, n, got)
}

var resultMark = []byte(`{"status":`)

// forEachBatchResult splits the response to a batch. A result begins with its status, a
// number, and ends where the next one begins. The status of a record is a word.
func forEachBatchResult(response []byte, n int, got func(i, status int, body []byte)) error {
	begin := func(b []byte) int {
		for at := 0; ; {
			i := bytes.Index(b[at:], resultMark)
			if i < 0 {
				return -1
			}
			at += i + len(resultMark)
			if at < len(b) && b[at] >= '1' && b[at] <= '9' {
				return at
			}
		}
	}

	at := begin(response)
	for i := range n {
		if at < 0 || len(response) < at+3 {
			return &transportError{codeBadResponse, fmt.Errorf("a batch of %d got %d results", n, i)}
		}
		status, err := strconv.Atoi(string(response[at : at+3]))
		if err != nil {
			return &transportError{codeBadResponse, err}
		}

		response = response[at+3:]
		next := begin(response)
		if next < 0 {
			got(i, status, response)
		} else {
			got(i, status, response[:next])
		}
		at = next
	}
	return nil
}

// newBatchWorkloadOp returns the Op of the batch workload.
func (c *loadClient) newBatchWorkloadOp() Op {
	n := c.workload.BatchSize
	if c.workload.Replay {
		replay := c.newDuplicateReserveBatchOp(n)
		return replay
	}
	c.batch.allocate(n)
	return func(ctx context.Context) (int, error) {
		for i := range n {
			c.batch.keys[i] = *c.nextNewKey()
		}
		return c.reserveAndCommitBatch(ctx, c.batch.keys)
	}
}

// allocate sizes the buffers for n keys.
func (b *batchBuffers) allocate(n int) {
	b.keys, b.tokens, b.lengths = make([]benchKey, n), make([][tokenLength]byte, n), make([]int, n)
}

// reserveAndCommitBatch reserves the keys and commits those that were granted. done is the
// number of commits. The error is that of the first key that was not committed.
func (c *loadClient) reserveAndCommitBatch(ctx context.Context, keys []benchKey) (done int, failed error) {
	b := &c.batch
	fail := func(err error) {
		if failed == nil {
			failed = err
		}
	}

	kept := 0
	appendReserve := func(to []byte, i int) []byte { return appendReserveJSON(to, &keys[i]) }
	err := c.sendBatch(ctx, len(keys), appendReserve, func(i, status int, body []byte) {
		token := jsonStringField(body, `"token":"`)
		switch {
		case status == 200:
			fail(responseCodeError(codeReplayed))
		case status != 201:
			fail(errorFromResponse(status, body))
		case len(token) == 0 || len(token) > tokenLength:
			fail(&transportError{codeBadResponse, responseCodeError("a grant without a token")})
		default:
			keys[kept] = keys[i]
			b.lengths[kept] = copy(b.tokens[kept][:], token)
			kept++
		}
	})
	if err != nil {
		return 0, err
	}

	err = c.sendBatch(ctx, kept, func(to []byte, i int) []byte {
		to = append(to, `{"op":"commit","key":"`...)
		to = append(to, keys[i][:]...)
		to = append(to, `","token":"`...)
		to = append(to, b.tokens[i][:b.lengths[i]]...)
		to = append(to, `","response":`...)
		to = append(to, c.workload.value...)
		return append(to, '}')
	}, func(_, status int, body []byte) {
		if status != 200 {
			fail(errorFromResponse(status, body))
			return
		}
		done++
	})
	if err != nil {
		return 0, err
	}
	return done, failed
}

func appendReserveJSON(to []byte, key *benchKey) []byte {
	to = append(to, `{"op":"reserve","key":"`...)
	to = append(to, key[:]...)
	return append(to, `"}`...)
}

// newDuplicateReserveBatchOp returns a call that reserves the next n prepared keys.
func (c *loadClient) newDuplicateReserveBatchOp(n int) Op {
	prepared := c.workload.prepared
	at := c.client * n

	return func(ctx context.Context) (done int, failed error) {
		at = (at + n) % len(prepared)
		err := c.sendBatch(ctx, n, func(to []byte, i int) []byte {
			return appendReserveJSON(to, &prepared[(at+i)%len(prepared)])
		}, func(_, status int, body []byte) {
			var err error
			switch {
			case status == 201:
				c.workload.doubleGrants.Add(1)
				err = responseCodeError(codeGrantedAgain)
			case status != 200:
				err = errorFromResponse(status, body)
			case !c.workload.replayHasCommittedPayload(body):
				err = responseCodeError(codeOtherResponse)
			default:
				done++
				return
			}
			if failed == nil {
				failed = err
			}
		})
		if err != nil {
			return 0, err
		}
		return done, failed
	}
}

// prefillBatchSize returns how many keys Prepare makes at a time: so few that a request
// can hold the largest responses.
func (o *Onced) prefillBatchSize() int {
	return max(1, min(500, (512<<10)/(o.ValueSize+200)))
}

// Prepare commits that many keys, or PreparedKeys if keys is 0, for the workloads
// that need committed keys. It uses the batch endpoint.
func (o *Onced) Prepare(ctx context.Context, keys int) error {
	if err := o.applyDefaultsAndValidate(); err != nil {
		return err
	}
	if keys <= 0 {
		keys = PreparedKeys
	}

	c, err := newLoadClient(o, 0)
	if err != nil {
		return err
	}
	defer func() {
		for _, conn := range c.conns {
			conn.close()
		}
	}()

	c.client = int(o.clients.Add(1))
	made := make([]benchKey, 0, keys)
	c.batch.allocate(o.prefillBatchSize())
	for len(made) < keys {
		some := c.batch.keys[:min(len(c.batch.keys), keys-len(made))]
		for i := range some {
			some[i] = *c.nextNewKey()
		}
		if done, err := c.reserveAndCommitBatch(ctx, some); err != nil {
			return fmt.Errorf("after %d of %d keys: %w", len(made)+done, keys, err)
		}
		made = append(made, some...)
	}

	o.prepared = made
	return nil
}
