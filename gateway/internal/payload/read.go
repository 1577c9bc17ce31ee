package payload

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/onced/onced/idem"
)

// The body of a guarded request may take as long as it keeps moving.
const (
	maxUploadPause = 30 * time.Second // the longest pause, and the head start on minUploadRate
	minUploadRate  = 1000             // bytes a second, on average
)

// maxPreallocated is how many bytes are set aside for a body before it arrives.
const maxPreallocated = 1 << 20

// codeRequestTimeout is gateway.CodeRequestTimeout.
const codeRequestTimeout idem.Code = "request_timeout"

// Read reads the whole body. It refuses one with more than limit bytes.
func Read(w http.ResponseWriter, r *http.Request, limit int64) (*Request, *idem.Error) {
	in := &Request{HTTP: r}
	if r.Body == nil || r.Body == http.NoBody {
		return in, nil
	}
	if r.ContentLength > limit {
		return nil, NewTooLargeError(limit)
	}

	body := &minRateBodyReader{
		body:  http.MaxBytesReader(w, r.Body, limit),
		conn:  http.NewResponseController(w),
		began: time.Now(),
	}
	buf := bytes.Buffer{}
	if r.ContentLength > 0 {
		buf.Grow(int(min(r.ContentLength, maxPreallocated)) + bytes.MinRead) // anybody can announce more
	}
	_, err := buf.ReadFrom(body)
	if errors.Is(err, os.ErrDeadlineExceeded) { // the deadline stays, or net/http would wait for the rest before it responds
		return nil, &idem.Error{Code: codeRequestTimeout, Detail: fmt.Sprintf(
			"the body paused for %s, or arrived at less than %d bytes a second; "+
				"nothing was run: send the request again",
			maxUploadPause, minUploadRate)}
	}
	_ = body.conn.SetReadDeadline(time.Time{})

	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, NewTooLargeError(limit)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body ends before its Content-Length"}
	case err != nil:
		return nil, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body could not be read"}
	}

	in.Body = buf.Bytes()
	return in, nil
}

// minRateBodyReader is a body that moves the connection's read deadline as its bytes arrive.
type minRateBodyReader struct {
	body     io.Reader
	conn     *http.ResponseController
	began    time.Time
	deadline time.Time
	size     int64
}

// Read implements io.Reader.
func (r *minRateBodyReader) Read(p []byte) (int, error) {
	earned := time.Duration(r.size) * (time.Second / minUploadRate)
	next := r.began.Add(min(time.Since(r.began), earned) + maxUploadPause)
	if next.Sub(r.deadline) > 100*time.Millisecond { // so a quick upload sets it only once
		r.deadline = next
		_ = r.conn.SetReadDeadline(next)
	}
	n, err := r.body.Read(p)
	r.size += int64(n)
	return n, err
}

// NewTooLargeError returns the refusal of a body with more than limit bytes.
func NewTooLargeError(limit int64) *idem.Error {
	return &idem.Error{
		Code:   idem.CodeRequestTooLarge,
		Detail: "the body is larger than the " + strconv.FormatInt(limit, 10) + " bytes that are guarded",
	}
}
