// Package apicall sends calls to the HTTP API of a cluster, for package client and for
// the command line. It chooses the node, tells a node's answer from anything else, and
// knows whether a call that failed may have been applied.
package apicall

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/onced/onced/internal/warn"
)

// Config configures a Caller. The options of package client describe its fields.
type Config struct {
	Transport                http.RoundTripper
	Token                    *Token
	Budget, TryTimeout       time.Duration
	FirstPause, LongestPause time.Duration
	Lineage                  string // "": the first that a response names
	Connections              int    // for each endpoint and kind of request; 0: no limit
	Discover                 bool
	Batch                    bool // join concurrent tries
	Log                      *slog.Logger
	ShowSpan                 func(context.Context, http.Header) // adds the trace to a call that claims
}

// Caller calls one cluster, and remembers what its answers have told. It is safe for
// concurrent use.
type Caller struct {
	Config
	*background
	http      *http.Client
	endpoints *endpoints
	Heard
	learner *discovery    // nil: discovery is off
	parked  chan struct{} // a value for each call that may wait at a node; nil: no limit
	window  window
	warned  warn.Once
}

// New returns a Caller for the nodes with these base URLs, at least one.
func New(urls []string, c Config) (*Caller, error) {
	set, err := newEndpoints(urls)
	if err != nil {
		return nil, err
	}
	s := &Caller{Config: c, background: newBackground(), endpoints: set, http: httpClient(c.Transport)}
	s.ExpectLineage(c.Lineage)
	if c.Connections > 0 {
		s.parked = make(chan struct{}, c.Connections)
	}
	if c.Discover {
		s.learner = &discovery{}
	}
	return s, set.keepSecret(c.Token)
}

// Endpoints returns the known base URLs, in the order in which a read would try them.
func (s *Caller) Endpoints() (urls []string) {
	list, _ := s.endpoints.order(false)
	for _, e := range list {
		urls = append(urls, e.base)
	}
	return urls
}
