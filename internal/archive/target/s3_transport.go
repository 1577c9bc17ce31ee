package target

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/onced/onced/internal/fsguard"
	"github.com/onced/onced/internal/pki"
)

// minCommitRate is the rate, in bytes a second, at which a server may store an upload after its last byte.
const minCommitRate = 4 << 20

// stallTimeoutTransport ends each request that makes no progress. One that does may take any time.
type stallTimeoutTransport struct {
	limit time.Duration
	guard fsguard.Guard // for AWS_CA_BUNDLE
	inner atomic.Pointer[http.Transport]
}

func newStallTimeoutTransport() *stallTimeoutTransport {
	return &stallTimeoutTransport{limit: fsguard.DefaultLimit}
}

// getOrCreateHTTPTransport makes the inner transport at its first use, because Open does no I/O.
func (t *stallTimeoutTransport) getOrCreateHTTPTransport(ctx context.Context) (*http.Transport, error) {
	if inner := t.inner.Load(); inner != nil {
		return inner, nil
	}
	inner, err := minio.DefaultTransport(true)
	if err != nil {
		return nil, err
	}
	inner.ResponseHeaderTimeout = 0
	if file := os.Getenv("AWS_CA_BUNDLE"); file != "" {
		certificates, err := fsguard.Get(ctx, &t.guard, file, pki.ReadPEM)
		if err != nil {
			return nil, permanentError{fmt.Errorf("cannot read AWS_CA_BUNDLE: %w", err)}
		}
		inner.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !inner.TLSClientConfig.RootCAs.AppendCertsFromPEM(certificates) {
			return nil, permanentError{fmt.Errorf("AWS_CA_BUNDLE names %s, which has no certificate in PEM format", file)}
		}
	}
	t.inner.CompareAndSwap(nil, inner)
	return t.inner.Load(), nil
}

func (t *stallTimeoutTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	inner, err := t.getOrCreateHTTPTransport(request.Context())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(request.Context())
	w := &stallTimer{limit: t.limit, cancel: cancel}
	w.timer = time.AfterFunc(t.limit, func() { cancel(fmt.Errorf("timeout: it made no progress for %s", t.limit)) })
	request = request.WithContext(ctx)
	if request.Body != nil {
		request.Body = &stallTimedRequestBody{ReadCloser: request.Body, stallTimer: w, size: request.ContentLength}
	}
	response, err := inner.RoundTrip(request)
	w.markResponseReceived()
	if err != nil {
		cancel(nil)
		return nil, err
	}
	response.Body = &stallTimedResponseBody{response.Body, w}
	if isNonS3Response(request, response) {
		_ = response.Body.Close()
		return nil, errNotS3
	}
	return response, nil
}

// isNonS3Response recognises the pages of an ordinary web server, which the library would take for an
// empty listing or a missing object.
func isNonS3Response(request *http.Request, response *http.Response) bool {
	kind := response.Header.Get("Content-Type")
	if response.StatusCode == http.StatusNotFound {
		return kind != "" && !strings.Contains(kind, "xml")
	}
	return response.StatusCode == http.StatusOK && request.URL.RawQuery != "" && strings.Contains(kind, "html")
}

// stallTimer is the time limit of one request.
type stallTimer struct {
	limit  time.Duration
	timer  *time.Timer
	cancel context.CancelCauseFunc

	mu   sync.Mutex
	sent bool
}

// markResponseReceived ends the upload. net/http may otherwise read on, while the library rewinds the content for its next try.
func (t *stallTimer) markResponseReceived() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent = true
	t.timer.Stop()
}

type stallTimedRequestBody struct {
	io.ReadCloser
	*stallTimer
	size, read int64
}

func (b *stallTimedRequestBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sent && b.read == b.size {
		return 0, io.EOF
	}
	if b.sent {
		return 0, errors.New("the request has ended")
	}
	n, err := b.ReadCloser.Read(p)
	b.read += int64(n)
	limit := b.limit
	if b.read == b.size {
		limit += time.Duration(b.size/minCommitRate) * time.Second
	}
	b.timer.Reset(limit)
	return n, err
}

// stallTimedResponseBody counts only the time in Read, because the reader may be slow.
type stallTimedResponseBody struct {
	io.ReadCloser
	*stallTimer
}

func (b *stallTimedResponseBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.limit)
	defer b.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b *stallTimedResponseBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
