package main

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
	"github.com/onced/onced/internal/netaddr"
	"github.com/onced/onced/internal/pki"
)

// consoleDoor lets one browser on this machine use the API with the token of the user
// who started the command. Any page in that browser can send requests here, and so can
// any program on this machine. So a request must
//
//   - name this machine in its Host header. A DNS name that resolves to this machine
//     does not count, because an attacker can create one.
//   - come from the console's own pages. Browsers say where a request comes from.
//   - have the cookie, which a browser gets only at the secret address.
type consoleDoor struct {
	secret string
	once   atomic.Pointer[string] // secret that is valid for one visit
	nodes  http.Handler
}

const consoleDoorPath = "/open/"

// consoleCookie returns the name of the cookie. The name includes the port, because
// browsers share cookies between ports, and two consoles may run at the same time.
func consoleCookie(r *http.Request) string {
	return "onced_console_" + (&url.URL{Host: r.Host}).Port()
}

func (a *app) newConsoleDoor(client *apiClient) (*consoleDoor, error) {
	endpoints, err := client.endpoints(a)
	if err != nil {
		return nil, err
	}
	certificates, err := client.trust.open(a)
	if err != nil {
		return nil, err
	}
	transport, lineage := apicall.NewTransport(certificates, client.timeout, pki.OperatorProtocol), client.trust.wantedLineage(a)
	transport.ResponseHeaderTimeout = client.timeout + time.Second
	nodes := &anyNode{through: transport}
	for _, e := range endpoints {
		u, err := url.Parse(e)
		if err != nil {
			return nil, usagef("%s: %v", e, err)
		}
		nodes.urls = append(nodes.urls, u)
	}
	return &consoleDoor{secret: rand.Text(), nodes: &httputil.ReverseProxy{
		Transport: nodes,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.Header.Del("Cookie")
			if lineage != "" {
				r.Out.Header.Set(idem.LineageHeader, lineage)
			}
			if client.token != "" {
				r.Out.Header.Set("Authorization", "Bearer "+client.token)
			}
		},
		ErrorHandler: noNodeAnswers,
	}}, nil
}

// ticket returns a secret that is valid for one visit. The address that a browser is
// started with stays in its history, so it must not contain the permanent secret.
func (d *consoleDoor) ticket() string {
	t := rand.Text()
	d.once.Store(&t)
	return t
}

func (d *consoleDoor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	secret, visit := strings.CutPrefix(r.URL.Path, consoleDoorPath)
	switch {
	case !ofThisMachine(r.Host):
		refuseConsole(w, "this is not the address that onced console has printed")
	case visit && r.Method == http.MethodGet && d.admits(secret):
		d.letIn(w, r)
	case !fromConsole(r):
		refuseConsole(w, "cross-origin requests are not allowed")
	case !d.knows(r):
		refuseConsole(w, "open the address that onced console has printed; it is a new one at each start")
	default:
		d.nodes.ServeHTTP(w, r)
	}
}

// ofThisMachine reports whether a Host header names this machine. A DNS name that
// resolves to this machine does not count.
func ofThisMachine(host string) bool {
	return netaddr.IsLoopback((&url.URL{Host: host}).Hostname())
}

// fromConsole reports whether r comes from the console's own page, or from a user who
// typed the address.
func fromConsole(r *http.Request) bool {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	return (origin == "" || origin == "http://"+r.Host) && (site == "" || site == "same-origin" || site == "none")
}

func (d *consoleDoor) admits(secret string) bool {
	if same(secret, d.secret) {
		return true
	}
	t := d.once.Load()
	return t != nil && same(secret, *t) && d.once.CompareAndSwap(t, nil)
}

func (d *consoleDoor) knows(r *http.Request) bool {
	for _, c := range r.CookiesNamed(consoleCookie(r)) {
		if same(c.Value, d.secret) {
			return true
		}
	}
	return false
}

func same(x, y string) bool { return subtle.ConstantTimeCompare([]byte(x), []byte(y)) == 1 }

// letIn sets the cookie and sends the browser on to the console. It does so with a
// page, not with an HTTP redirect: a browser that comes from another site would not
// send the cookie after a redirect.
func (d *consoleDoor) letIn(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{Name: consoleCookie(r), Value: d.secret, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Content-Security-Policy", "default-src 'none'")
	_, _ = io.WriteString(w, `<!doctype html><meta http-equiv="refresh" content="0; url=/"><title>onced</title><a href="/">To the console</a>`)
}

func refuseConsole(w http.ResponseWriter, why string) {
	http.Error(w, "The onced console rejected this request: "+why+".", http.StatusForbidden)
}

// noNodeAnswers answers with the same kind of problem as a node, so that the console
// can show it.
func noNodeAnswers(w http.ResponseWriter, _ *http.Request, err error) {
	body, _ := json.Marshal(idem.Problem{
		Type: "about:blank", Title: "No node responds", Status: http.StatusServiceUnavailable, Code: idem.CodeUnavailable,
		Detail: fmt.Sprintf("no node responds: %v", rootCause(err)), Retryable: true, Applied: idem.AppliedUnknown,
	})
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = w.Write(body)
}

// anyNode sends each request to one node. When that node fails, it switches to the next
// one.
type anyNode struct {
	through http.RoundTripper
	urls    []*url.URL
	now     atomic.Uint64 // counts the switches; modulo len(urls) it is the current node
}

// RoundTrip sends r to one node after the other until one answers. It repeats only GET
// requests, because they change nothing. The user has to repeat the others.
func (n *anyNode) RoundTrip(r *http.Request) (res *http.Response, err error) {
	for range n.urls {
		now := n.now.Load()
		to := n.urls[now%uint64(len(n.urls))]
		ask := r.Clone(r.Context())
		ask.URL.Scheme, ask.URL.Host, ask.Host = to.Scheme, to.Host, to.Host
		ask.URL.Path = to.Path + ask.URL.Path
		res, err = n.through.RoundTrip(ask)
		if err == nil && res.StatusCode != http.StatusServiceUnavailable {
			return res, nil
		}
		n.now.CompareAndSwap(now, now+1)
		if err == nil || r.Context().Err() != nil || r.Method != http.MethodGet {
			return res, err
		}
	}
	return res, err
}
