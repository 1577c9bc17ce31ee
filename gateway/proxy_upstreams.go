package gateway

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/onced/onced/gateway/internal/upstream"
	"github.com/onced/onced/internal/pki"
)

// DefaultUpstreamIdle is shorter than the time after which common servers close an idle
// connection. A request that crosses such a close would be uncertain.
const DefaultUpstreamIdle = upstream.DefaultIdle

// validateUpstreams checks where a rule sends its requests. Afterwards Upstream is the
// first of Upstreams.
func (r *Rule) validateUpstreams() error {
	if len(r.Upstreams) == 0 && r.Upstream != nil {
		r.Upstreams = []*url.URL{r.Upstream}
	}
	r.Upstreams = slices.Clone(r.Upstreams)
	for _, u := range r.Upstreams {
		if u == nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
			u.RawQuery != "" || u.Fragment != "" || u.User != nil {
			return fmt.Errorf("upstream %q: use a base URL such as http://127.0.0.1:8080", u.Redacted())
		}
		if r.Upstream = r.Upstreams[0]; basePath(u) != basePath(r.Upstream) {
			return fmt.Errorf("upstreams: %s and %s have different paths; instances of one service have the same", r.Upstream, u)
		}
	}
	if r.UpstreamReady != "" {
		if _, err := url.ParseRequestURI(r.UpstreamReady); err != nil || r.UpstreamReady[0] != '/' {
			return fmt.Errorf("upstream-ready %q: use a path of the upstream, such as /ready", r.UpstreamReady)
		}
	}
	r.UpstreamIdle = cmp.Or(r.UpstreamIdle, DefaultUpstreamIdle)
	return nil
}

// makeUpstreamPools gives each rule that has an upstream its pool of instances, and returns those.
func (g *Guard) makeUpstreamPools(rules []Rule) (pools []*upstream.Pool, err error) {
	for i := range rules {
		r := &rules[i]
		if r.Upstream == nil {
			continue
		}
		r.pool, err = g.fleet.NewPool(upstream.Service{
			URLs: r.Upstreams, ReadyPath: r.UpstreamReady, Idle: r.UpstreamIdle,
			TLS: pki.Files{CA: r.UpstreamCAFile, Cert: r.UpstreamClientCert},
		})
		if err != nil {
			return nil, &RuleError{i, fmt.Errorf("upstream-ca-file or upstream-client-cert: %w", err)}
		}
		pools = append(pools, r.pool)
	}
	return pools, nil
}

// upstreamTransport returns the transport to the service of a rule. It keeps trying for wait if no instance
// can be reached.
func (g *Guard) upstreamTransport(r *Rule, wait time.Duration) http.RoundTripper {
	if r.pool == nil {
		return g.fleet
	}
	return r.pool.NewRoundTripper(wait)
}

// Upstreams reports for the base URL of each instance whether it is up: it passes
// Rule.UpstreamReady, and the last try to connect to it has not failed. A name with
// several addresses is up if one of them is.
func (g *Guard) Upstreams() map[string]bool { return g.fleet.UpByURL() }

// CheckUpstreams returns an error unless each rule's service has an instance that passes
// Rule.UpstreamReady or, without that, accepts a connection. It does not ask the cluster.
func (g *Guard) CheckUpstreams(ctx context.Context) error { return g.fleet.CheckReachable(ctx) }
