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
	Batch                    bool // send concurrent tries in batches
	Log                      *slog.Logger
	ShowSpan                 func(context.Context, http.Header) // adds the trace to a call that claims
}

// Caller calls one cluster, and remembers what the responses have reported about it: its members,
// leader, lineage, generation and log time. It is safe for concurrent use.
type Caller struct {
	Config
	*goroutineGroup
	http      *http.Client
	endpoints *endpointSet
	ObservedCluster
	discovery *memberDiscoverySchedule // nil: discovery is off
	waitSlots chan struct{}            // a value for each call that may wait at a node; nil: no limit
	window    congestionWindow
	warned    warn.Once

	queuedRequests queuedRequestPool
}

// New returns a Caller for the nodes with these base URLs, at least one.
func New(urls []string, c Config) (*Caller, error) {
	set, err := newEndpointSet(urls)
	if err != nil {
		return nil, err
	}
	s := &Caller{Config: c, goroutineGroup: newGoroutineGroup(), endpoints: set, http: newNoRedirectClient(c.Transport)}
	s.ExpectLineage(c.Lineage)
	if c.Connections > 0 {
		s.waitSlots = make(chan struct{}, c.Connections)
	}
	if c.Discover {
		s.discovery = &memberDiscoverySchedule{}
	}
	return s, set.refuseTokenWithoutTLS(c.Token)
}

// Endpoints returns the known base URLs, in the order in which a read would try them.
func (c *Caller) Endpoints() (urls []string) {
	list, _ := c.endpoints.inTryOrder(false)
	for _, e := range list {
		urls = append(urls, e.base)
	}
	return urls
}
