package apicall

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// endpoint is a node's base URL, without a slash at the end.
type endpoint struct {
	base    string
	scheme  string
	host    string // of the URL, with its port
	hasPath bool
	queues  batchQueueSet
	slots   [numKinds]connectionSlots

	progress atomic.Pointer[time.Time] // when the log last decided a call to it; nil: never
	timedOut atomic.Pointer[time.Time] // when a request to it last timed out; nil: never

	liveness endpointLiveness

	discovered bool
	unverified atomic.Bool // calls do not use it; see endpoints_verify_reachable.go

	// Guarded by endpointSet.mu.
	member       string    // the node that the cluster lists with this address; "": none
	node         string    // the node that responded last
	varies       bool      // different nodes have responded
	avoidedUntil time.Time // until then it is not taken as the leader

	verifying        bool
	lastVerification time.Time
}

// endpointSet holds the configured endpoints, followed by the discovered ones.
type endpointSet struct {
	mu             sync.Mutex // guards all below
	configured     []*endpoint
	discovered     []*endpoint
	preferred      *endpoint // the preferred one: it responded last
	leader         *endpoint // writes try it first; nil: none
	search         leaderSearchState
	spread         writeSpreadState
	lastLargeBatch time.Time // when the last large batch was sent
}

func newEndpointSet(urls []string) (*endpointSet, error) {
	s := &endpointSet{}
	for _, u := range urls {
		e, err := parseEndpoint(u)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(s.configured, e.hasSameURL) {
			s.configured = append(s.configured, e)
		}
	}
	s.preferred = s.configured[0]
	return s, nil
}

func parseEndpoint(s string) (*endpoint, error) {
	full := strings.TrimRight(strings.TrimSpace(s), "/")
	if !strings.Contains(full, "://") {
		full = "http://" + full
	}
	u, err := url.Parse(full)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" ||
		u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, newInvalidRequestError(fmt.Sprintf("endpoint %q is not a base URL such as http://127.0.0.1:4747", s))
	}
	return &endpoint{base: full, scheme: u.Scheme, host: u.Host, hasPath: u.Path != ""}, nil
}

func (e *endpoint) hasSameURL(o *endpoint) bool { return e.base == o.base }

// inTryOrder returns the endpoints in the order in which a call tries them, the preferred one
// first. For a write, the endpoint of spreadTargetOrLeader comes before that. leaderFirst reports whether
// it was moved to the front.
func (s *endpointSet) inTryOrder(write bool) (list []*endpoint, leaderFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(append(make([]*endpoint, 0, 8), s.configured...), s.discovered...)
	i := max(0, slices.Index(all, s.preferred))
	list = append(append(make([]*endpoint, 0, len(all)), all[i:]...), all[:i]...)
	first := s.spreadTargetOrLeader()
	if i = slices.Index(list, first); write && i > 0 {
		copy(list[1:], list[:i])
		list[0], leaderFirst = first, true
	}
	return list, leaderFirst
}

func (s *endpointSet) contains(e *endpoint) bool {
	return slices.Contains(s.configured, e) || slices.Contains(s.discovered, e)
}

// setPreferred makes e the preferred endpoint.
func (s *endpointSet) setPreferred(e *endpoint) {
	s.mu.Lock()
	s.preferred = e
	e.unverified.Store(false)
	s.mu.Unlock()
}

// replaceDiscovered replaces the discovered endpoints, without those that are configured anyway.
// The preferred endpoint stays if it is still in the list.
func (s *endpointSet) replaceDiscovered(listed []*endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, e := range slices.Concat(s.configured, s.discovered) {
		e.member = ""
		if i := slices.IndexFunc(listed, e.hasSameURL); i >= 0 {
			e.member = listed[i].member
		}
	}

	var discovered []*endpoint
	for _, e := range listed {
		if slices.ContainsFunc(s.configured, e.hasSameURL) || slices.ContainsFunc(discovered, e.hasSameURL) {
			continue
		}
		if i := slices.IndexFunc(s.discovered, e.hasSameURL); i >= 0 {
			e = s.discovered[i]
		} else {
			e.discovered = true
			e.unverified.Store(true)
		}
		discovered = append(discovered, e)
	}
	s.discovered = discovered

	if !s.contains(s.leader) {
		s.leader = nil
	}
	if !s.contains(s.spread.to) {
		s.spread.to = nil
	}
	if !s.contains(s.preferred) {
		s.preferred = s.configured[0]
	}
}

// trustedEndpointForMember returns the endpoint of a node that e has listed. It returns nil if this
// client cannot use the address, or must not trust it: another scheme could send the
// token over an unencrypted connection.
func (e *endpoint) trustedEndpointForMember(address string) *endpoint {
	if address == "" || e.hasPath {
		return nil
	}
	if !strings.Contains(address, "://") {
		address = e.scheme + "://" + address
	}
	n, err := parseEndpoint(address)
	if err != nil || n.scheme != e.scheme || n.hasPath {
		return nil
	}
	if isLocalOnlyHost(n.host) && !isLocalOnlyHost(e.host) {
		return nil
	}
	return n
}

// isUnencryptedRemote reports whether others on the network could read what is sent to e.
func (e *endpoint) isUnencryptedRemote() bool { return e.scheme != "https" && !isLocalOnlyHost(e.host) }

// refuseTokenWithoutTLS refuses endpoints to which t must not be sent.
func (s *endpointSet) refuseTokenWithoutTLS(t *Token) error {
	for _, e := range s.configured {
		if t.isSet() && e.isUnencryptedRemote() {
			return newInvalidRequestError("refusing to send the API token to " + e.base + " without encryption: " +
				"use https, or no token")
		}
	}
	return nil
}

// isLocalOnlyHost reports whether host is valid only on the machine itself, such as
// localhost.
func isLocalOnlyHost(host string) bool {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	if name == "localhost" {
		return true
	}
	ip := net.ParseIP(strings.Trim(name, "[]"))
	return ip != nil && (ip.IsLoopback() || ip.IsUnspecified())
}

// switchAwayFrom makes the endpoint after e the preferred one, unless another call has already
// switched.
func (s *endpointSet) switchAwayFrom(e *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == e {
		s.leader = nil
	}
	if s.spread.to == e {
		s.spread.to = nil
	}
	if s.preferred != e {
		return
	}
	all := slices.Concat(s.configured, s.discovered)
	for i := slices.Index(all, e) + 1; ; i++ {
		if s.preferred = all[i%len(all)]; !s.preferred.unverified.Load() {
			return
		}
	}
}
