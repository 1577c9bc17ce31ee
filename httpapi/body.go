package httpapi

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/idem"
)

// body holds the bytes of a request body and what was parsed from them. It returns to a
// pool when the call is answered, so no decoded value may alias it.
type body struct {
	data    []byte
	members []idem.Member
	items   []idem.Item

	counted    int // bytes that it holds of countedIn
	countedIn  *budget
	countedFor string // the namespace
}

var bodies = sync.Pool{New: func() any { return &body{data: make([]byte, 0, 1024)} }}

// free returns b, which may be nil, to the pool.
func (b *body) free() {
	b.release()
	if b == nil || cap(b.data) > 64<<10 || cap(b.members) > 8<<10 {
		return
	}
	clear(b.members[:cap(b.members)])
	clear(b.items[:cap(b.items)])
	*b = body{data: b.data[:0], members: b.members[:0], items: b.items[:0]}
	bodies.Put(b)
}

// limitBody sets the 10 s deadline for the body, whether or not the endpoint reads it:
// net/http reads the rest after the answer. At the end of the body net/http clears the
// deadline, so it does not end a call that waits (TestSlowBody).
func (c *call) limitBody() {
	if c.r.Body == nil || c.r.Body == http.NoBody {
		return
	}
	until := time.Now().Add(c.srv.bodyTime)
	if w, ok := c.w.(interface{ SetReadDeadline(time.Time) error }); ok {
		_ = w.SetReadDeadline(until)
		return
	}
	_ = http.NewResponseController(c.w).SetReadDeadline(until)
}

// body reads the JSON body. Without a body it returns an error, or nil if optional is
// set. The bytes are valid until the body is freed.
func (c *call) body(optional bool) (*body, *idem.Error) {
	if c.r.Body == nil || c.r.ContentLength == 0 {
		if optional {
			return nil, nil
		}
		return nil, invalid("the body is empty; it must be a JSON object")
	}
	if err := checkMediaType(c.r.Header); err != nil {
		return nil, err
	}
	if c.r.ContentLength > MaxBodyBytes {
		return nil, &idem.Error{Code: idem.CodeRequestTooLarge}
	}
	b := bodies.Get().(*body)
	fault := b.readFrom(c)
	switch {
	case fault == nil:
	case errors.Is(fault, errNoRoomForBody):
		b.free()
		return nil, overloadedByBodies
	case isTooLarge(fault):
		b.free()
		return nil, &idem.Error{Code: idem.CodeRequestTooLarge}
	case errors.Is(fault, io.ErrUnexpectedEOF):
		b.free()
		return nil, invalid("the body ends before its Content-Length")
	default:
		b.free()
		return nil, invalid("the body could not be read within 10 s")
	}
	if optional && len(b.data) == 0 {
		b.free()
		return nil, nil
	}
	return b, nil
}

// decodeBody decodes the JSON body into v, which keeps no reference to its bytes. If
// optional is set and there is no body, v stays as it is.
func (c *call) decodeBody(v any, optional bool) *idem.Error {
	b, err := c.body(optional)
	defer b.free()
	if err != nil || b == nil {
		return err
	}
	return idem.Unmarshal(b.data, v)
}

// readFrom reads the body of c. If there is a Content-Length, net/http returns no more
// than that.
func (b *body) readFrom(c *call) error {
	var r io.Reader = c.r.Body
	if c.r.ContentLength < 0 {
		r = http.MaxBytesReader(c.w, c.r.Body, MaxBodyBytes)
	} else if n := min(int(c.r.ContentLength), largeBody) + 1; n > cap(b.data) {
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
		if len(b.data) > largeBody && b.counted == 0 {
			if err := b.admit(c); err != nil {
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

func isTooLarge(err error) bool {
	_, ok := errors.AsType[*http.MaxBytesError](err)
	return ok
}

// unmarshal decodes strictly: an item of a batch into withOp, the body of a single call
// into without.
func unmarshal(in *input, withOp, without any) *idem.Error {
	if in.batch {
		return idem.Unmarshal(in.data, withOp)
	}
	return idem.Unmarshal(in.data, without)
}

// Most programs send plain JSON (idem.PlainMembers) with only the members that the
// operation knows. Such a body is read member by member, without reflection, into the
// same struct that idem.Unmarshal fills. In every other case, such as an unknown member
// or a value of another type, idem.Unmarshal decodes the whole body from the start. So
// it alone refuses bodies and words the errors. FuzzPlainBody compares the two.

// fieldDecoder is a body that can be read member by member. take reads one member; if
// it returns false, idem.Unmarshal decodes the whole body.
type fieldDecoder interface {
	take(s *decodeBuffer, name string, v []byte) bool
}

// decodeBuffer holds the structs that bodies are decoded into. It is reused, so nothing
// may keep a pointer into it: commands get their own strings and copies of JSON.
type decodeBuffer struct {
	reserve reserveItem
	commit  commitItem
	fail    failItem
	release releaseItem
	extend  extendItem

	texts [9]string // the strings that pointers in the body point to; no body has more
	n     int
}

var decodeBuffers = sync.Pool{New: func() any { return new(decodeBuffer) }}

func getDecodeBuffer() *decodeBuffer { return decodeBuffers.Get().(*decodeBuffer) }

func (s *decodeBuffer) free() {
	*s = decodeBuffer{}
	decodeBuffers.Put(s)
}

// decode decodes in. The struct without is for a single call. The struct withOp embeds
// it and adds the op of a batch item.
func (s *decodeBuffer) decode(in *input, withOp, without fieldDecoder) *idem.Error {
	into := without
	if in.batch {
		into = withOp
	}
	if in.plain && s.takeAll(in, into) {
		return nil
	}
	*s = decodeBuffer{} // it may be half filled
	return unmarshal(in, withOp, without)
}

func (s *decodeBuffer) takeAll(in *input, b fieldDecoder) bool {
	for i := range in.members {
		m := &in.members[i]
		if in.batch && string(m.Name) == "op" {
			continue // it has selected the decoder
		}
		if !b.take(s, string(m.Name), m.Value) {
			return false
		}
	}
	return true
}

// text reads a string; null counts as absent.
func (s *decodeBuffer) text(into **string, v []byte) bool {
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

// value accepts any JSON, including null.
func (s *decodeBuffer) value(into *jsontext.Value, v []byte) bool {
	*into = v
	return true
}

func (s *decodeBuffer) boolean(into *bool, v []byte) bool {
	*into = string(v) == "true"
	return *into || string(v) == "false" || string(v) == "null"
}

// number reads a whole number without a sign, fraction or exponent.
func (s *decodeBuffer) number(into **uint64, v []byte) bool {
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

func (m *common) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "key":
		return s.value(&m.Key, v)
	case "idempotencyKey":
		return s.value(&m.IdempotencyKey, v)
	case "correlationId":
		return s.text(&m.CorrelationID, v)
	}
	return false
}

func (m *holder) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "token":
		return s.value(&m.Token, v)
	case "expectedVersion":
		return s.number(&m.ExpectedVersion, v)
	}
	return m.common.take(s, name, v)
}

func (b *reserveBody) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "operation":
		return s.text(&b.Operation, v)
	case "request":
		return s.value(&b.Request, v)
	case "requestHash":
		return s.text(&b.RequestHash, v)
	case "attemptId":
		return s.text(&b.AttemptID, v)
	case "ttl":
		return s.value(&b.TTL, v)
	case "lease":
		return s.value(&b.Lease, v)
	case "wait":
		return s.value(&b.Wait, v)
	case "holder":
		return s.text(&b.Holder, v)
	case "credentialHash":
		return s.text(&b.CredentialHash, v)
	case "callerEpoch":
		return s.number(&b.CallerEpoch, v)
	case "keyBornMs":
		return s.number(&b.KeyBornMs, v)
	case "probe":
		return s.text(&b.Probe, v)
	case "sentKey":
		return s.text(&b.SentKey, v)
	}
	return b.common.take(s, name, v) // a fingerprint is never plain
}

func (b *commitBody) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "response":
		return s.value(&b.Response, v)
	case "responseOmitted":
		return s.boolean(&b.ResponseOmitted, v)
	case "ttl":
		return s.value(&b.TTL, v)
	}
	return b.holder.take(s, name, v)
}

func (b *failBody) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "errorCode":
		return s.text(&b.ErrorCode, v)
	case "response":
		return s.value(&b.Response, v)
	case "responseOmitted":
		return s.boolean(&b.ResponseOmitted, v)
	case "ttl":
		return s.value(&b.TTL, v)
	}
	return b.holder.take(s, name, v)
}

func (b *releaseBody) take(s *decodeBuffer, name string, v []byte) bool {
	switch name {
	case "reason":
		return s.text(&b.Reason, v)
	case "unbound":
		return s.boolean(&b.Unbound, v)
	}
	return b.holder.take(s, name, v)
}

func (b *extendBody) take(s *decodeBuffer, name string, v []byte) bool {
	if name == "lease" {
		return s.value(&b.Lease, v)
	}
	return b.holder.take(s, name, v)
}
