package gateway

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"sync"

	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/idem"
)

// ruleKey is the context key of a request's rule.
type ruleKey struct{}

func ruleOf(r *http.Request) *Rule {
	rule, _ := r.Context().Value(ruleKey{}).(*Rule)
	return rule
}

// Proxy returns a handler that sends each request to the Upstream of its rule. A
// guarded request is sent once. Methods that a rule does not guard pass through. A path
// without a rule gets 404, so that no request can bypass its rule with another spelling
// of the path.
//
// If nothing was sent (connection refused, unknown host, TLS error, stale connection),
// the key is released and the answer is 502 with the code upstream_unreachable. After a
// timeout (504), a reset, or an incomplete or malformed answer (502), the request may
// have taken effect: the key becomes uncertain, the code is idempotency_uncertain, and
// the request is not sent again.
//
// From this call until Wait, the names of upstreams are looked up, each of their addresses
// is an instance, and the instances of rules with UpstreamReady are asked.
func (g *Guard) Proxy() http.Handler {
	g.fleet.Watch(true)
	proxy := &httputil.ReverseProxy{
		Transport:      balancer{g},
		Rewrite:        g.rewrite,
		BufferPool:     &copyBuffers{},
		ModifyResponse: g.modifyResponse,
		ErrorLog:       log.New(io.Discard, "", 0),
		ErrorHandler:   g.upstreamFailed,
	}
	nowhere := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.rules.Load().writeProblem(w, nil, 0, &idem.Error{Code: idem.CodeRouteNotFound, Detail: "the gateway has no route for this path"}, r.Header.Get(correlationHeader))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.serve(w, r, proxy, nowhere, false)
	})
}

// modifyResponse prepares the head of an upstream's response for the caller.
func (g *Guard) modifyResponse(res *http.Response) error {
	ctx := res.Request.Context()
	res.Header.Del(correlationHeader) // the caller gets the id of its request
	if call := upstream.CallOf(ctx); call != nil {
		call.Proxied = g.warnOfProxy(res)
	} else {
		res.Header.Del(ttlHeader) // for a guarded request these are read first
		res.Header.Del(guardHeader)
		g.stopping.watchStream(res)
		if observationOf(ctx) != nil {
			g.warnOfProxy(res)
		}
	}
	g.sawPreflight(received(res.Request), res)
	g.relocate(res)
	return nil
}

// proxyMarks are the headers that proxies add to the responses that they pass on.
var proxyMarks = []string{"X-Envoy-Upstream-Service-Time", "Via"}

// warnOfProxy reports whether a response came through a proxy, and logs that once for each rule.
func (g *Guard) warnOfProxy(res *http.Response) bool {
	for _, name := range proxyMarks {
		if res.Header[name] != nil {
			g.warnOnce(ruleOf(res.Request), "a proxy is between the gateway and the service; if it retries, a request can run twice: "+
				"make the gateway the last hop, or turn off retries for requests with the header Onced-Guard (docs/upstreams.md)", "header", name)
			return true
		}
	}
	return false
}

// upstreamFailed handles a request without a response. A guarded one is answered when its
// key is settled.
func (g *Guard) upstreamFailed(w http.ResponseWriter, r *http.Request, err error) {
	if f := upstream.CallOf(r.Context()); f != nil {
		if f.Failed = err; upstream.Unsent(err) {
			g.logOf(r).Warn("the upstream is unreachable; the request was not sent", "rule", ruleOf(r).Name, "cause", err)
		}
		return
	}
	if o := observationOf(r.Context()); o != nil {
		o.failed = err
	}
	status := http.StatusBadGateway
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		status = http.StatusGatewayTimeout
	}
	if r.Context().Err() == nil {
		g.logOf(r).Warn("the upstream did not respond", "rule", ruleOf(r).Name, "cause", err)
	}
	e := &idem.Error{Code: CodeUpstreamFailed, Detail: "the upstream did not respond"}
	if upstream.Safe(r.Method) {
		e.Applied = idem.AppliedNo
	}
	g.allowPage(w.Header(), received(r), ruleOf(r))
	g.rules.Load().writeProblem(w, ruleOf(r), status, e, r.Header.Get(correlationHeader))
}

// copyBuffers are the buffers through which answers are copied. They pass from caller
// to caller, so a writer must not keep the bytes that it is given.
type copyBuffers struct{ pool sync.Pool }

type copyBuffer [32 << 10]byte

// Get implements httputil.BufferPool.
func (c *copyBuffers) Get() []byte {
	if b, ok := c.pool.Get().(*copyBuffer); ok {
		return b[:]
	}
	return new(copyBuffer)[:]
}

// Put implements httputil.BufferPool.
func (c *copyBuffers) Put(b []byte) { c.pool.Put((*copyBuffer)(b)) }

// balancer sends each request to an instance of its rule's service.
type balancer struct{ g *Guard }

// RoundTrip implements http.RoundTripper.
func (b balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	rule := ruleOf(req)
	if upstream.CallOf(req.Context()) != nil {
		b.g.stopping.sending(rule)
	}
	return b.g.hop(rule, rule.ConnectWait).RoundTrip(req)
}

type receivedKey struct{}

// received returns the caller's request for one that goes to an upstream.
func received(out *http.Request) *http.Request {
	in, _ := out.Context().Value(receivedKey{}).(*http.Request)
	return cmp.Or(in, out)
}

// rewrite turns a caller's request into that for the upstream.
func (g *Guard) rewrite(p *httputil.ProxyRequest) {
	ruleOf(p.In).direct(p)
	g.warnUntrusted(p)
	for name := range p.Out.Header {
		if len(name) > len("Onced-") && name[:len("Onced-")] == "Onced-" {
			delete(p.Out.Header, name)
		}
	}
	if h := handlingOf(p.In.Context()); h != nil {
		p.Out.Header.Set(guardHeader, h.mark)
		delete(p.Out.Header, "X-Envoy-Retry-On") // with these a caller can turn on a sidecar's retries
		delete(p.Out.Header, "X-Envoy-Retry-Grpc-On")
		ruleOf(p.In).sendEffect(p.Out.Header, &h.attempt) // again: the caller's Connection header may have removed it
	}
	*p.Out = *p.Out.WithContext(context.WithValue(p.Out.Context(), receivedKey{}, p.In))
}

// forwarded are the headers in which a proxy says what its client has asked for.
var forwarded = []string{"Forwarded", "X-Forwarded-Proto", "X-Forwarded-Host"}

// direct addresses a request to the rule's upstream, and says where it comes from.
func (r *Rule) direct(p *httputil.ProxyRequest) {
	p.SetURL(r.Upstream)
	if r.PreserveHost {
		p.Out.Host = p.In.Host
	}
	// Send the query exactly as it was digested: net/url would change it.
	p.Out.URL.RawQuery = p.In.URL.RawQuery
	p.Out.Header["X-Forwarded-For"] = p.In.Header["X-Forwarded-For"]
	p.SetXForwarded()
	for _, name := range forwarded {
		if lines := p.In.Header[name]; lines != nil && r.trusts(p.In.RemoteAddr) {
			p.Out.Header[name] = lines
		}
	}
}

// warnUntrusted logs once that the service does not get what a proxy in front has forwarded.
func (g *Guard) warnUntrusted(p *httputil.ProxyRequest) {
	for _, name := range forwarded {
		lines := p.In.Header[name]
		if lines == nil || slices.Equal(lines, p.Out.Header[name]) || g.untrusted.Swap(true) {
			continue
		}
		from, _, _ := net.SplitHostPort(p.In.RemoteAddr)
		g.log.Warn("a forwarded header is not passed on, because its sender is not in trusted-proxies: the service sees another scheme or host than the caller used",
			"header", name, "from", from, "next", "if that address is your proxy, add it to trusted-proxies; if it is a client, nothing needs to change")
	}
}
