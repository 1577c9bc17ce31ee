package chaos

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"path"
	"sync"
	"testing/iotest"
	"time"
)

// s3Proxy stands between the nodes and an S3 server, and disrupts their requests.
type s3Proxy struct {
	endpoint  string // http://HOST:PORT
	upstream  string // the same, of the S3 server
	server    *http.Server
	transport *http.Transport

	// deleting is locked to make deletions wait.
	deleting sync.RWMutex

	faultMu   sync.Mutex    // guards all below
	pickFault s3FaultPicker // nil: requests pass
	rng       *rand.Rand
	faulted   int
	deleted   map[string]int // by the folder of the object
}

// s3FaultPicker chooses what becomes of a request. With nil, it passes.
type s3FaultPicker func(r *http.Request, rng *rand.Rand) s3Handler

type s3Handler func(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte)

func newS3Proxy(upstream string, seed uint64) (*s3Proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &s3Proxy{
		endpoint: "http://" + l.Addr().String(), upstream: upstream,
		transport: &http.Transport{MaxIdleConnsPerHost: 16, DisableCompression: true},
		rng:       rand.New(rand.NewPCG(seed, 1<<42)), deleted: map[string]int{},
	}
	p.server = &http.Server{Handler: p, ReadHeaderTimeout: time.Minute}
	go func() { _ = p.server.Serve(l) }()
	return p, nil
}

func (p *s3Proxy) Close() error {
	defer p.transport.CloseIdleConnections()
	return p.server.Close()
}

// setFault sets the fault, and returns how many requests the one before has disrupted.
func (p *s3Proxy) setFault(s s3FaultPicker) (faulted int) {
	p.faultMu.Lock()
	defer p.faultMu.Unlock()
	faulted = p.faulted
	p.pickFault, p.faulted = s, 0
	return faulted
}

// hasFaultedRequest reports whether the present fault has had an effect.
func (p *s3Proxy) hasFaultedRequest() bool {
	p.faultMu.Lock()
	defer p.faultMu.Unlock()
	return p.faulted > 0
}

// deletionsByFolder returns how many objects the server has deleted in each folder.
func (p *s3Proxy) deletionsByFolder() map[string]int {
	p.faultMu.Lock()
	defer p.faultMu.Unlock()
	return maps.Clone(p.deleted)
}

func (p *s3Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		cutTransferHalfway(p, w, r, body) // the node was killed in the middle of an upload
	}
	p.chooseHandler(r)(p, w, r, body)
}

func (p *s3Proxy) chooseHandler(r *http.Request) s3Handler {
	p.faultMu.Lock()
	defer p.faultMu.Unlock()
	if p.pickFault == nil {
		return passThrough
	}
	handler := p.pickFault(r, p.rng)
	if handler == nil {
		return passThrough
	}
	p.faulted++
	return handler
}

// forward sends r to the server, with its signed headers as they are, and returns the whole response.
func (p *s3Proxy) forward(r *http.Request, body io.Reader) (*http.Response, []byte, error) {
	if r.Method == http.MethodDelete {
		p.deleting.RLock()
		defer p.deleting.RUnlock()
	}
	if r.ContentLength == 0 {
		body = nil
	}

	// A request that has left a node may still arrive after the node has given up.
	out, err := http.NewRequestWithContext(context.Background(), r.Method, p.upstream+r.RequestURI, body)
	if err != nil {
		return nil, nil, err
	}
	out.Host, out.Header, out.ContentLength = r.Host, r.Header, r.ContentLength
	res, err := p.transport.RoundTrip(out)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()

	if r.Method == http.MethodDelete && res.StatusCode < 300 {
		p.faultMu.Lock()
		p.deleted[path.Base(path.Dir(r.URL.Path))]++
		p.faultMu.Unlock()
	}
	content, err := io.ReadAll(res.Body)
	return res, content, err
}

// forwardAndWriteHeader forwards r, and sends the head of the response. It returns the response's body.
func (p *s3Proxy) forwardAndWriteHeader(w http.ResponseWriter, r *http.Request, body []byte) []byte {
	res, content, err := p.forward(r, bytes.NewReader(body))
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	return content
}

func passThrough(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
	_, _ = w.Write(p.forwardAndWriteHeader(w, r, body))
}

// neverRespond never responds, not even after the fault has ended: the node must give up.
func neverRespond(_ *s3Proxy, _ http.ResponseWriter, r *http.Request, _ []byte) { <-r.Context().Done() }

// respondS3Error responds with an error of S3.
func respondS3Error(status int, code string) s3Handler {
	return func(_ *s3Proxy, w http.ResponseWriter, _ *http.Request, _ []byte) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>an injected fault</Message></Error>", code)
	}
}

// forwardThen lets the server carry out a request, and then replaces its response.
func forwardThen(then s3Handler) s3Handler {
	return func(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
		_, _, _ = p.forward(r, bytes.NewReader(body))
		then(p, w, r, body)
	}
}

// cutTransferHalfway breaks both connections after half of an upload or a download.
func cutTransferHalfway(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
	if r.Method == http.MethodGet {
		content := p.forwardAndWriteHeader(w, r, body)
		_, _ = w.Write(content[:len(content)/2])
		_ = http.NewResponseController(w).Flush()
	} else {
		half := bytes.NewReader(body[:len(body)/2])
		_, _, _ = p.forward(r, io.MultiReader(half, iotest.ErrReader(io.ErrClosedPipe)))
	}
	panic(http.ErrAbortHandler)
}
