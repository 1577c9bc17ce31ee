package consoleproxy

import (
	"net/http"
	"net/url"
	"sync/atomic"
)

// failoverTransport sends each request to one node. When that node fails, it switches to
// the next one.
type failoverTransport struct {
	base     http.RoundTripper
	urls     []*url.URL
	switches atomic.Uint64 // modulo len(urls) it is the current node
}

// RoundTrip sends r to one node after the other until one responds. It repeats only GET
// requests, because they change nothing. The user has to repeat the others.
func (t *failoverTransport) RoundTrip(r *http.Request) (res *http.Response, err error) {
	for range t.urls {
		switches := t.switches.Load()
		to := t.urls[switches%uint64(len(t.urls))]
		ask := r.Clone(r.Context())
		ask.URL.Scheme, ask.URL.Host, ask.Host = to.Scheme, to.Host, to.Host
		ask.URL.Path = to.Path + ask.URL.Path
		res, err = t.base.RoundTrip(ask)
		if err == nil && res.StatusCode != http.StatusServiceUnavailable {
			return res, nil
		}
		t.switches.CompareAndSwap(switches, switches+1)
		if err == nil || r.Context().Err() != nil || r.Method != http.MethodGet {
			return res, err
		}
	}
	return res, err
}
