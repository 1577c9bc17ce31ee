// Package consoleproxy is the local HTTP server of onced console. It forwards the requests of one
// browser to the nodes, and adds the user's API token.
package consoleproxy

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/netaddr"
)

// Proxy lets one browser on this machine use the API with the token of the user
// who started the command. Any page in that browser can send requests here, and so can
// any program on this machine. So a request must
//
//   - name this machine in its Host header. A DNS name that resolves to this machine
//     does not count, because an attacker can create one.
//   - come from the console's own pages. Browsers say where a request comes from.
//   - have the cookie, which a browser gets only at the secret address.
type Proxy struct {
	secret        string
	oneTimeSecret atomic.Pointer[string] // nil: there is none, or it was used
	nodes         http.Handler
}

// loginPrefix begins the paths at which a browser gets the cookie. A secret follows it.
const loginPrefix = "/open/"

// cookieName returns the name of the cookie. The name includes the port, because
// browsers share cookies between ports, and two consoles may run at the same time.
func cookieName(r *http.Request) string {
	return "onced_console_" + (&url.URL{Host: r.Host}).Port()
}

// Config says how a Proxy reaches the cluster.
type Config struct {
	Nodes     []*url.URL
	Transport http.RoundTripper
	Lineage   string // the lineage that the nodes must have; "": any
	Token     string // the user's API token; "": none
	// RootCause returns the part of a transport's error that the console shows.
	RootCause func(error) error
}

// consoleHeader tells the page that it is behind a Proxy, and whether that adds an API token. If it does,
// signing in cannot help after a 401.
const consoleHeader = "Onced-Console"

// New returns a Proxy with a new secret.
func New(cfg Config) *Proxy {
	adds := "nothing"
	if cfg.Token != "" {
		adds = "token"
	}
	return &Proxy{secret: rand.Text(), nodes: &httputil.ReverseProxy{
		Transport: &failoverTransport{base: cfg.Transport, urls: cfg.Nodes},
		Rewrite: func(r *httputil.ProxyRequest) {
			if r.Out.ContentLength > 0 { // a read behind the end fails once the response has begun, and cuts it off
				r.Out.Body = io.NopCloser(io.LimitReader(r.Out.Body, r.Out.ContentLength))
			}
			r.Out.Header.Del("Cookie")
			if cfg.Lineage != "" {
				r.Out.Header.Set(idem.LineageHeader, cfg.Lineage)
			}
			if cfg.Token != "" {
				r.Out.Header.Set("Authorization", "Bearer "+cfg.Token)
			}
		},
		ModifyResponse: func(res *http.Response) error {
			res.Header.Set(consoleHeader, adds)
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			writeUnavailable(w, cfg.RootCause(err))
		},
	}}
}

// SecretPath returns the path at which a browser gets the cookie, for as long as the Proxy runs.
func (p *Proxy) SecretPath() string { return loginPrefix + p.secret }

// NewOneTimePath is like SecretPath, but valid for one visit. The address that a browser is
// started with stays in its history, so it must not contain the permanent secret.
func (p *Proxy) NewOneTimePath() string {
	t := rand.Text()
	p.oneTimeSecret.Store(&t)
	return loginPrefix + t
}

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	secret, visit := strings.CutPrefix(r.URL.Path, loginPrefix)
	switch {
	case !isLoopbackHost(r.Host):
		writeForbidden(w, "this is not the address that onced console has printed")
	case visit && r.Method == http.MethodGet && p.checkOrConsumeLoginSecret(secret):
		p.setLoginCookieAndRedirect(w, r)
	case !isSameOrigin(r):
		writeForbidden(w, "cross-origin requests are not allowed")
	case !p.hasValidLoginCookie(r):
		writeForbidden(w, "open the address that onced console has printed; it is a new one at each start")
	default:
		p.nodes.ServeHTTP(w, r)
	}
}

// isLoopbackHost reports whether a Host header names this machine. A DNS name that
// resolves to this machine does not count.
func isLoopbackHost(host string) bool {
	return netaddr.IsLoopback((&url.URL{Host: host}).Hostname())
}

// isSameOrigin reports whether r comes from the console's own page, or from a user who
// typed the address.
func isSameOrigin(r *http.Request) bool {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	return (origin == "" || origin == "http://"+r.Host) && (site == "" || site == "same-origin" || site == "none")
}

func (p *Proxy) checkOrConsumeLoginSecret(secret string) bool {
	if equalSecrets(secret, p.secret) {
		return true
	}
	t := p.oneTimeSecret.Load()
	return t != nil && equalSecrets(secret, *t) && p.oneTimeSecret.CompareAndSwap(t, nil)
}

func (p *Proxy) hasValidLoginCookie(r *http.Request) bool {
	for _, c := range r.CookiesNamed(cookieName(r)) {
		if equalSecrets(c.Value, p.secret) {
			return true
		}
	}
	return false
}

func equalSecrets(x, y string) bool { return subtle.ConstantTimeCompare([]byte(x), []byte(y)) == 1 }

// setLoginCookieAndRedirect sets the cookie and sends the browser on to the console. It does so with a
// page, not with an HTTP redirect: a browser that comes from another site would not
// send the cookie after a redirect.
func (p *Proxy) setLoginCookieAndRedirect(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{
		Name:     cookieName(r),
		Value:    p.secret,
		Path:     "/",
		HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
	})
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Content-Security-Policy", "default-src 'none'")
	_, _ = io.WriteString(w, `<!doctype html><meta http-equiv="refresh" content="0; url=/"><title>onced</title>`+
		`<a href="/">To the console</a>`)
}

func writeForbidden(w http.ResponseWriter, why string) {
	http.Error(w, "The onced console rejected this request: "+why+".", http.StatusForbidden)
}

// writeUnavailable responds with the same kind of problem as a node, so that the console
// can show it.
func writeUnavailable(w http.ResponseWriter, cause error) {
	body, _ := json.Marshal(idem.Problem{
		Type: "about:blank", Title: "No node responds", Status: http.StatusServiceUnavailable, Code: idem.CodeUnavailable,
		Detail: fmt.Sprintf("no node responds: %v", cause), Retryable: true, Applied: idem.AppliedUnknown,
	})
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = w.Write(body)
}
