package apicall

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
)

const (
	learnAgain   = time.Second // after a failed request; doubled after each further one
	learnSeldom  = 30 * time.Second
	learnTimeout = 2 * time.Second
)

// discovery decides when to ask for the cluster's members: after the first answer, and
// when an answer has another Onced-Members than before.
type discovery struct {
	mu     sync.Mutex // guards all below
	heard  bool
	tag    string    // the Onced-Members of the answer after which it asked last
	next   time.Time // the next request, not before this time
	pause  time.Duration
	asking bool
}

// due reports whether to ask now. If so, the caller must call asked afterwards.
func (l *discovery) due(tag string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.asking || now.Before(l.next) || l.heard && tag == l.tag {
		return false
	}
	l.asking, l.heard, l.tag = true, true, tag
	return true
}

// busy reports whether the members are being asked for. l may be nil.
func (l *discovery) busy() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.asking
}

func (l *discovery) asked(ok bool, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.asking = false
	if ok {
		l.pause = 0
		return
	}
	l.pause = min(max(2*l.pause, learnAgain), learnSeldom)
	l.heard, l.next = false, now.Add(l.pause)
}

// learn asks e, which has just answered, for the members if that is due.
func (s *Caller) learn(e *endpoint, a *Answer) {
	if s.learner == nil || e.path || !s.learner.due(a.Header.Get("Onced-Members"), a.Sent) {
		return
	}
	started := s.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, learnTimeout)
		defer cancel()
		told, err := s.members(ctx, e)
		if err == nil {
			s.endpoints.learn(told)
			s.prove()
		}
		s.learner.asked(err == nil, time.Now())
	})
	if !started {
		s.learner.asked(false, time.Now())
	}
}

// members returns the endpoints of the nodes that e lists.
func (s *Caller) members(ctx context.Context, e *endpoint) ([]*endpoint, error) {
	a, err := s.send(ctx, e, &Request{Method: http.MethodGet, Path: "/v1/cluster"}, time.Time{}, learnTimeout)
	if err != nil {
		return nil, err
	}
	if a.Status != http.StatusOK {
		return nil, &Stranger{Endpoint: e.base, Answer: a}
	}
	var status idem.ClusterStatus
	if err := json.Unmarshal(a.Body, &status); err != nil {
		return nil, err
	}
	var told []*endpoint
	for _, n := range status.Nodes {
		if o := e.neighbour(n.HTTPAddress); o != nil && (a.token == "" || !o.exposes()) {
			o.member = n.ID
			told = append(told, o)
		}
	}
	return told, nil
}
