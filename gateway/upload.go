package gateway

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/onced/onced/idem"
)

// The body of a guarded request may take as long as it keeps moving.
const (
	uploadSilence   = 30 * time.Second // the longest pause, and the head start on leastUploadRate
	leastUploadRate = 1000             // bytes a second, on average
)

// read reads the whole body. It refuses one with more than limit bytes.
func read(w http.ResponseWriter, r *http.Request, limit int64) (*incoming, *idem.Error) {
	in := &incoming{r: r}
	if r.Body == nil || r.Body == http.NoBody {
		return in, nil
	}
	if r.ContentLength > limit {
		return nil, tooLarge(limit)
	}
	body := &upload{body: http.MaxBytesReader(w, r.Body, limit), conn: http.NewResponseController(w), began: time.Now()}
	buf := bytes.Buffer{}
	if r.ContentLength > 0 {
		buf.Grow(int(min(r.ContentLength, DefaultMaxRequestBody)) + bytes.MinRead) // anybody can announce more
	}
	_, err := buf.ReadFrom(body)
	if errors.Is(err, os.ErrDeadlineExceeded) { // the deadline stays, or net/http would wait for the rest before it responds
		return nil, &idem.Error{Code: CodeRequestTimeout, Detail: fmt.Sprintf(
			"the body paused for %s, or arrived at less than %d bytes a second; nothing was run: send the request again", uploadSilence, leastUploadRate)}
	}
	_ = body.conn.SetReadDeadline(time.Time{})
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, tooLarge(limit)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body ends before its Content-Length"}
	case err != nil:
		return nil, &idem.Error{Code: idem.CodeInvalidRequest, Detail: "the body could not be read"}
	}
	in.body = buf.Bytes()
	return in, nil
}

// upload is a body that moves the connection's read deadline as its bytes arrive.
type upload struct {
	body     io.Reader
	conn     *http.ResponseController
	began    time.Time
	deadline time.Time
	size     int64
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	earned := time.Duration(u.size) * (time.Second / leastUploadRate)
	next := u.began.Add(min(time.Since(u.began), earned) + uploadSilence)
	if next.Sub(u.deadline) > 100*time.Millisecond { // so a quick upload sets it only once
		u.deadline = next
		_ = u.conn.SetReadDeadline(next)
	}
	n, err := u.body.Read(p)
	u.size += int64(n)
	return n, err
}
