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
	base   string
	scheme string
	host   string // of the URL, with its port
	path   bool
	lanes  lanes
	slots  [kinds]slots

	progress atomic.Pointer[time.Time] // when the log last decided a call to it; nil: never
	timedOut atomic.Pointer[time.Time] // when a request to it last timed out; nil: never

	liveness liveness

	discovered bool
	unproven   atomic.Bool // calls do not use it; see proof.go

	// Guarded by endpoints.mu.
	member  string    // the node that the cluster lists with this address; "": none
	node    string    // the node that answered last
	varies  bool      // different nodes have answered
	shunned time.Time // until then it is not taken as the leader

	proving   bool
	lastProof time.Time
}

// endpoints are the configured endpoints, followed by the discovered ones.
type endpoints struct {
	mu      sync.Mutex // guards all below
	given   []*endpoint
	learned []*endpoint
	current *endpoint // the preferred one: it answered last
	leader  *endpoint // writes try it first; nil: none
	search  search
	spread  spread
	batched time.Time // when the last large batch was sent
}

func newEndpoints(urls []string) (*endpoints, error) {
	s := &endpoints{}
	for _, u := range urls {
		e, err := parseEndpoint(u)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(s.given, e.same) {
			s.given = append(s.given, e)
		}
	}
	s.current = s.given[0]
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
		return nil, invalid(fmt.Sprintf("endpoint %q is not a base URL such as http://127.0.0.1:4747", s))
	}
	return &endpoint{base: full, scheme: u.Scheme, host: u.Host, path: u.Path != ""}, nil
}

func (e *endpoint) same(o *endpoint) bool { return e.base == o.base }

// order returns the endpoints in the order in which a call tries them, the preferred
// one first. For a write the leader, or the client's own choice, comes before it if led is set.
func (s *endpoints) order(write bool) (list []*endpoint, led bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(append(make([]*endpoint, 0, 8), s.given...), s.learned...)
	i := max(0, slices.Index(all, s.current))
	list = append(append(make([]*endpoint, 0, len(all)), all[i:]...), all[:i]...)
	first := s.forWrites()
	if i = slices.Index(list, first); write && i > 0 {
		copy(list[1:], list[:i])
		list[0], led = first, true
	}
	return list, led
}

func (s *endpoints) has(e *endpoint) bool {
	return slices.Contains(s.given, e) || slices.Contains(s.learned, e)
}

// keep makes e the preferred endpoint.
func (s *endpoints) keep(e *endpoint) {
	s.mu.Lock()
	s.current = e
	e.unproven.Store(false)
	s.mu.Unlock()
}

// learn replaces the discovered endpoints, without those that are configured anyway.
// The preferred endpoint stays if it is still in the list.
func (s *endpoints) learn(told []*endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range slices.Concat(s.given, s.learned) {
		e.member = ""
		if i := slices.IndexFunc(told, e.same); i >= 0 {
			e.member = told[i].member
		}
	}
	var learned []*endpoint
	for _, e := range told {
		if slices.ContainsFunc(s.given, e.same) || slices.ContainsFunc(learned, e.same) {
			continue
		}
		if i := slices.IndexFunc(s.learned, e.same); i >= 0 {
			e = s.learned[i]
		} else {
			e.discovered = true
			e.unproven.Store(true)
		}
		learned = append(learned, e)
	}
	s.learned = learned
	if !s.has(s.leader) {
		s.leader = nil
	}
	if !s.has(s.spread.to) {
		s.spread.to = nil
	}
	if !s.has(s.current) {
		s.current = s.given[0]
	}
}

// neighbour returns the endpoint of a node that e has listed. It returns nil if this
// client cannot use the address, or must not trust it: another scheme could send the
// token over an unencrypted connection.
func (e *endpoint) neighbour(address string) *endpoint {
	if address == "" || e.path {
		return nil
	}
	if !strings.Contains(address, "://") {
		address = e.scheme + "://" + address
	}
	n, err := parseEndpoint(address)
	if err != nil || n.scheme != e.scheme || n.path {
		return nil
	}
	if onlyThere(n.host) && !onlyThere(e.host) {
		return nil
	}
	return n
}

// exposes reports whether others on the network could read what is sent to e.
func (e *endpoint) exposes() bool { return e.scheme != "https" && !onlyThere(e.host) }

// keepSecret refuses endpoints to which t must not be sent.
func (s *endpoints) keepSecret(t *Token) error {
	for _, e := range s.given {
		if t.exists() && e.exposes() {
			return invalid("refusing to send the API token to " + e.base + " without encryption: use https, or no token")
		}
	}
	return nil
}

// onlyThere reports whether host is valid only on the machine itself, such as
// localhost.
func onlyThere(host string) bool {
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

// leave makes the endpoint after e the preferred one, unless another call has already
// switched.
func (s *endpoints) leave(e *endpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == e {
		s.leader = nil
	}
	if s.spread.to == e {
		s.spread.to = nil
	}
	if s.current != e {
		return
	}
	all := slices.Concat(s.given, s.learned)
	for i := slices.Index(all, e) + 1; ; i++ {
		if s.current = all[i%len(all)]; !s.current.unproven.Load() {
			return
		}
	}
}
