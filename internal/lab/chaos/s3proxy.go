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

// s3Proxy stands between the nodes and an S3 server, and spoils their requests.
type s3Proxy struct {
	endpoint  string // http://HOST:PORT
	upstream  string // the same, of the S3 server
	server    *http.Server
	transport *http.Transport

	// deleting is locked to make deletions wait.
	deleting sync.RWMutex

	spoilMu sync.Mutex // guards all below
	spoiler spoiler    // nil: requests pass
	rng     *rand.Rand
	spoilt  int
	deleted map[string]int // by the folder of the object
}

// spoiler chooses what becomes of a request. With nil, it passes.
type spoiler func(r *http.Request, rng *rand.Rand) s3Handler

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

// spoil sets the spoiler, and returns how many requests the one before has spoilt.
func (p *s3Proxy) spoil(s spoiler) (spoilt int) {
	p.spoilMu.Lock()
	defer p.spoilMu.Unlock()
	spoilt = p.spoilt
	p.spoiler, p.spoilt = s, 0
	return spoilt
}

// hasSpoilt reports whether the present spoiler has had an effect.
func (p *s3Proxy) hasSpoilt() bool {
	p.spoilMu.Lock()
	defer p.spoilMu.Unlock()
	return p.spoilt > 0
}

// deletions returns how many objects the server has deleted in each folder.
func (p *s3Proxy) deletions() map[string]int {
	p.spoilMu.Lock()
	defer p.spoilMu.Unlock()
	return maps.Clone(p.deleted)
}

func (p *s3Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		cutOff(p, w, r, body) // the node was killed in the middle of an upload
	}
	p.choose(r)(p, w, r, body)
}

func (p *s3Proxy) choose(r *http.Request) s3Handler {
	p.spoilMu.Lock()
	defer p.spoilMu.Unlock()
	if p.spoiler == nil {
		return passOn
	}
	handler := p.spoiler(r, p.rng)
	if handler == nil {
		return passOn
	}
	p.spoilt++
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
		p.spoilMu.Lock()
		p.deleted[path.Base(path.Dir(r.URL.Path))]++
		p.spoilMu.Unlock()
	}
	content, err := io.ReadAll(res.Body)
	return res, content, err
}

// relay forwards r, and sends the head of the response. It returns the response's body.
func (p *s3Proxy) relay(w http.ResponseWriter, r *http.Request, body []byte) []byte {
	res, content, err := p.forward(r, bytes.NewReader(body))
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), res.Header)
	w.WriteHeader(res.StatusCode)
	return content
}

func passOn(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
	_, _ = w.Write(p.relay(w, r, body))
}

// swallow never responds, not even after the fault has ended: the node must give up.
func swallow(_ *s3Proxy, _ http.ResponseWriter, r *http.Request, _ []byte) { <-r.Context().Done() }

// refuse responds with an error of S3.
func refuse(status int, code string) s3Handler {
	return func(_ *s3Proxy, w http.ResponseWriter, _ *http.Request, _ []byte) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>an injected fault</Message></Error>", code)
	}
}

// doneBut lets the server carry out a request, and then replaces its response.
func doneBut(then s3Handler) s3Handler {
	return func(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
		_, _, _ = p.forward(r, bytes.NewReader(body))
		then(p, w, r, body)
	}
}

// cutOff breaks both connections after half of an upload or a download.
func cutOff(p *s3Proxy, w http.ResponseWriter, r *http.Request, body []byte) {
	if r.Method == http.MethodGet {
		content := p.relay(w, r, body)
		_, _ = w.Write(content[:len(content)/2])
		_ = http.NewResponseController(w).Flush()
	} else {
		half := bytes.NewReader(body[:len(body)/2])
		_, _, _ = p.forward(r, io.MultiReader(half, iotest.ErrReader(io.ErrClosedPipe)))
	}
	panic(http.ErrAbortHandler)
}
