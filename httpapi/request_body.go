package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

// requestBody holds the bytes of a request body and what was parsed from them. It returns to a pool
// when the call ends, so no decoded value may alias it.
type requestBody struct {
	data    []byte
	members []idem.Member
	items   []idem.Item

	reservedBytes int // bytes that it holds of budget
	budget        *memoryBudget
	namespace     string // that reservedBytes count for
}

var requestBodyPool = sync.Pool{New: func() any { return &requestBody{data: make([]byte, 0, 1024)} }}

// returnToPool returns b, which may be nil, to the pool.
func (b *requestBody) returnToPool() {
	b.releaseMemoryBudget()
	if b == nil || cap(b.data) > 64<<10 || cap(b.members) > 8<<10 {
		return
	}
	clear(b.members[:cap(b.members)])
	clear(b.items[:cap(b.items)])
	*b = requestBody{data: b.data[:0], members: b.members[:0], items: b.items[:0]}
	requestBodyPool.Put(b)
}

// setBodyReadDeadline sets the 10 s deadline for the body, whether or not the endpoint reads it:
// net/http reads the rest after the response. At the end of the body net/http clears the deadline,
// so it does not end a call that waits (TestBodyTimeoutEndsSlowBodiesButNotWaitingCalls).
func (c *call) setBodyReadDeadline() {
	if c.r.Body == nil || c.r.Body == http.NoBody {
		return
	}
	until := time.Now().Add(c.srv.bodyTimeout)
	if w, ok := c.w.(interface{ SetReadDeadline(time.Time) error }); ok {
		_ = w.SetReadDeadline(until)
		return
	}
	_ = http.NewResponseController(c.w).SetReadDeadline(until)
}

// readBody reads the JSON body. Without a body it returns an error, or nil if optional is set. The
// bytes are valid until the body returns to the pool.
func (c *call) readBody(optional bool) (*requestBody, *idem.Error) {
	if c.r.Body == nil || c.r.ContentLength == 0 {
		if optional {
			return nil, nil
		}
		return nil, invalidRequestError("the body is empty; it must be a JSON object")
	}
	if err := checkMediaType(c.r.Header); err != nil {
		return nil, err
	}
	if c.r.ContentLength > MaxBodyBytes {
		return nil, &idem.Error{Code: idem.CodeRequestTooLarge}
	}

	b := requestBodyPool.Get().(*requestBody)
	fault := b.readFrom(c)
	switch {
	case fault == nil:
	case errors.Is(fault, errNoMemoryForBody):
		b.returnToPool()
		return nil, errTooManyLargeBodies
	case isBodyTooLargeError(fault):
		b.returnToPool()
		return nil, &idem.Error{Code: idem.CodeRequestTooLarge}
	case errors.Is(fault, io.ErrUnexpectedEOF):
		b.returnToPool()
		return nil, invalidRequestError("the body ends before its Content-Length")
	default:
		b.returnToPool()
		return nil, invalidRequestError("the body could not be read within 10 s")
	}

	if optional && len(b.data) == 0 {
		b.returnToPool()
		return nil, nil
	}
	return b, nil
}

// decodeBody decodes the JSON body into v, which keeps no reference to its bytes. If
// optional is set and there is no body, v stays as it is.
func (c *call) decodeBody(v any, optional bool) *idem.Error {
	b, err := c.readBody(optional)
	defer b.returnToPool()
	if err != nil || b == nil {
		return err
	}
	return idem.Unmarshal(b.data, v)
}

// readFrom reads the body of c. If there is a Content-Length, net/http returns no more
// than that.
func (b *requestBody) readFrom(c *call) error {
	var r io.Reader = c.r.Body
	if c.r.ContentLength < 0 {
		r = http.MaxBytesReader(c.w, c.r.Body, MaxBodyBytes)
	} else if n := min(int(c.r.ContentLength), largeBodyThreshold) + 1; n > cap(b.data) {
		b.data = make([]byte, 0, n)
	}

	for {
		if len(b.data) == cap(b.data) {
			b.data = append(b.data, 0)[:len(b.data)]
		}
		n, err := r.Read(b.data[len(b.data):cap(b.data)])
		b.data = b.data[:len(b.data)+n]
		if len(b.data) > MaxBodyBytes {
			return &http.MaxBytesError{Limit: MaxBodyBytes}
		}

		if len(b.data) > largeBodyThreshold && b.reservedBytes == 0 {
			if err := b.acquireMemoryBudget(c); err != nil {
				return err
			}
			b.data = slices.Grow(b.data, max(0, int(c.r.ContentLength)+1-len(b.data)))
		}

		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func isBodyTooLargeError(err error) bool {
	_, ok := errors.AsType[*http.MaxBytesError](err)
	return ok
}

// unmarshalOperation decodes strictly: an item of a batch into withOp, the body of a single call
// into without.
func unmarshalOperation(in *undecodedOperation, withOp, without any) *idem.Error {
	if in.batch {
		return idem.Unmarshal(in.data, withOp)
	}
	return idem.Unmarshal(in.data, without)
}

// A generated client writes null for each member of its class that was not set.

// isAbsentOrNull reports whether a member that is kept as raw JSON has no value.
func isAbsentOrNull(v jsontext.Value) bool { return v == nil || v.Kind() == 'n' }

// nullOnlyMember is a member that openapi.yaml lists, but that this call has no use for. A pointer
// to it accepts null, and refuses every value as an unknown member.
type nullOnlyMember struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*nullOnlyMember) UnmarshalJSON([]byte) error { return json.ErrUnknownName }

// Most programs send plain JSON (idem.PlainMembers) with only the members that the
// operation knows. Such a body is read member by member, without reflection, into the
// same struct that idem.Unmarshal fills. In every other case, such as an unknown member
// or a value of another type, idem.Unmarshal decodes the whole body from the start. So
// it alone refuses bodies and words the errors. FuzzPlainBodyMatchesTheStrictDecoder compares the two.

// fieldDecoder is a body that can be read member by member. decodeField reads one member; if it
// returns false, idem.Unmarshal decodes the whole body.
type fieldDecoder interface {
	decodeField(s *pooledBodyStructs, name string, v []byte) bool
}

// pooledBodyStructs holds the structs that bodies are decoded into. It is reused, so nothing
// may keep a pointer into it: commands get their own strings and copies of JSON.
type pooledBodyStructs struct {
	reserve reserveBatchItem
	commit  commitBatchItem
	fail    failBatchItem
	release releaseBatchItem
	extend  extendBatchItem

	texts [9]string // the strings that pointers in the body point to; no body has more
	n     int
}

var decodeBuffers = sync.Pool{New: func() any { return new(pooledBodyStructs) }}

func getPooledBodyStructs() *pooledBodyStructs { return decodeBuffers.Get().(*pooledBodyStructs) }

func (s *pooledBodyStructs) returnToPool() {
	*s = pooledBodyStructs{}
	decodeBuffers.Put(s)
}

// decode decodes in. The struct without is for a single call. The struct withOp embeds
// it and adds the op of a batch item.
func (s *pooledBodyStructs) decode(in *undecodedOperation, withOp, without fieldDecoder) *idem.Error {
	into := without
	if in.batch {
		into = withOp
	}
	if in.plain && s.decodePlainFields(in, into) {
		return nil
	}
	*s = pooledBodyStructs{} // it may be half filled
	return unmarshalOperation(in, withOp, without)
}

func (s *pooledBodyStructs) decodePlainFields(in *undecodedOperation, b fieldDecoder) bool {
	for i := range in.members {
		m := &in.members[i]
		if in.batch && string(m.Name) == "op" {
			continue // it has selected the decoder
		}
		if !b.decodeField(s, string(m.Name), m.Value) {
			return false
		}
	}
	return true
}

// decodeString reads a string; null counts as absent.
func (s *pooledBodyStructs) decodeString(into **string, v []byte) bool {
	switch {
	case string(v) == "null":
		return true
	case v[0] != '"' || bytes.IndexByte(v, '\\') >= 0 || s.n == len(s.texts):
		return false
	}
	s.texts[s.n] = string(v[1 : len(v)-1])
	*into = &s.texts[s.n]
	s.n++
	return true
}

// decodeListOfOneString reads a list such as ["a"], which a guard sends for the other spelling of a UUID.
func (s *pooledBodyStructs) decodeListOfOneString(into *idem.List[string], v []byte) bool {
	text, opens := bytes.CutPrefix(v, []byte(`["`))
	text, closes := bytes.CutSuffix(text, []byte(`"]`))
	if !opens || !closes || bytes.ContainsAny(text, `"\`) {
		return false
	}
	*into = idem.List[string]{string(text)}
	return true
}

// decodeRawJSON accepts any JSON, including null.
func (s *pooledBodyStructs) decodeRawJSON(into *jsontext.Value, v []byte) bool {
	*into = v
	return true
}

func (s *pooledBodyStructs) decodeBool(into *bool, v []byte) bool {
	*into = string(v) == "true"
	return *into || string(v) == "false" || string(v) == "null"
}

// decodeUint reads a whole number without a sign, fraction or exponent.
func (s *pooledBodyStructs) decodeUint(into **uint64, v []byte) bool {
	if string(v) == "null" {
		return true
	}
	n, err := strconv.ParseUint(string(v), 10, 64)
	if err != nil {
		return false
	}
	*into = &n
	return true
}

func (f *commonOperationFields) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "key":
		return s.decodeRawJSON(&f.Key, v)
	case "idempotencyKey":
		return s.decodeRawJSON(&f.IdempotencyKey, v)
	case "correlationId":
		return s.decodeString(&f.CorrelationID, v)
	case "op":
		return string(v) == "null"
	}
	return false
}

func (f *holderOperationFields) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "token":
		return s.decodeRawJSON(&f.Token, v)
	case "expectedVersion":
		return s.decodeUint(&f.ExpectedVersion, v)
	}
	return f.commonOperationFields.decodeField(s, name, v)
}

func (b *reserveBody) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "operation":
		return s.decodeString(&b.Operation, v)
	case "request":
		return s.decodeRawJSON(&b.Request, v)
	case "requestHash":
		return s.decodeString(&b.RequestHash, v)
	case "attemptId":
		return s.decodeString(&b.AttemptID, v)
	case "ttl":
		return s.decodeRawJSON(&b.TTL, v)
	case "lease":
		return s.decodeRawJSON(&b.Lease, v)
	case "wait":
		return s.decodeRawJSON(&b.Wait, v)
	case "holder":
		return s.decodeString(&b.Holder, v)
	case "credentialHash":
		return s.decodeString(&b.CredentialHash, v)
	case "callerEpoch":
		return s.decodeUint(&b.CallerEpoch, v)
	case "formerKeys":
		return s.decodeListOfOneString(&b.FormerKeys, v)
	case "keyBornMs":
		return s.decodeUint(&b.KeyBornMs, v)
	case "probe":
		return s.decodeString(&b.Probe, v)
	case "sentKey":
		return s.decodeString(&b.SentKey, v)
	}
	return b.commonOperationFields.decodeField(s, name, v) // a fingerprint is never plain
}

func (b *commitBody) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "response":
		return s.decodeRawJSON(&b.Response, v)
	case "responseOmitted":
		return s.decodeBool(&b.ResponseOmitted, v)
	case "ttl":
		return s.decodeRawJSON(&b.TTL, v)
	}
	return b.holderOperationFields.decodeField(s, name, v)
}

func (b *failBody) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "errorCode":
		return s.decodeString(&b.ErrorCode, v)
	case "response":
		return s.decodeRawJSON(&b.Response, v)
	case "responseOmitted":
		return s.decodeBool(&b.ResponseOmitted, v)
	case "ttl":
		return s.decodeRawJSON(&b.TTL, v)
	}
	return b.holderOperationFields.decodeField(s, name, v)
}

func (b *releaseBody) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	switch name {
	case "reason":
		return s.decodeString(&b.Reason, v)
	case "unbound":
		return s.decodeBool(&b.Unbound, v)
	}
	return b.holderOperationFields.decodeField(s, name, v)
}

func (b *extendBody) decodeField(s *pooledBodyStructs, name string, v []byte) bool {
	if name == "lease" {
		return s.decodeRawJSON(&b.Lease, v)
	}
	return b.holderOperationFields.decodeField(s, name, v)
}
