package apicall

import (
	"context"
	"encoding/json/v2"
	"net/http"
	"sync"
	"time"

	"github.com/onced/onced/idem"
)

const (
	minDiscoveryPause = time.Second // after a failed request; doubled after each further one
	maxDiscoveryPause = 30 * time.Second
	discoveryTimeout  = 2 * time.Second
)

// memberDiscoverySchedule decides when to ask for the cluster's members: after the first response, and
// when a response has another Onced-Members than before.
type memberDiscoverySchedule struct {
	mu     sync.Mutex // guards all below
	hasTag bool
	tag    string    // the Onced-Members of the response after which it asked last
	next   time.Time // the next request, not before this time
	pause  time.Duration
	asking bool
}

// beginIfDue reports whether to ask now. If so, the caller must call finish afterwards.
func (d *memberDiscoverySchedule) beginIfDue(tag string, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.asking || now.Before(d.next) || d.hasTag && tag == d.tag {
		return false
	}
	d.asking, d.hasTag, d.tag = true, true, tag
	return true
}

// isRunning reports whether the members are being asked for. d may be nil.
func (d *memberDiscoverySchedule) isRunning() bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.asking
}

func (d *memberDiscoverySchedule) finish(ok bool, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.asking = false
	if ok {
		d.pause = 0
		return
	}
	d.pause = min(max(2*d.pause, minDiscoveryPause), maxDiscoveryPause)
	d.hasTag, d.next = false, now.Add(d.pause)
}

// discoverMembersIfDue asks e, which has just responded, for the members if that is due.
func (c *Caller) discoverMembersIfDue(e *endpoint, a *Response) {
	if c.discovery == nil || e.hasPath || !c.discovery.beginIfDue(a.Header.Get("Onced-Members"), a.Sent) {
		return
	}
	started := c.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, discoveryTimeout)
		defer cancel()
		listed, err := c.fetchMemberEndpoints(ctx, e)
		if err == nil {
			c.endpoints.replaceDiscovered(listed)
			c.pingUnverifiedEndpoints()
		}
		c.discovery.finish(err == nil, time.Now())
	})
	if !started {
		c.discovery.finish(false, time.Now())
	}
}

// fetchMemberEndpoints returns the endpoints of the nodes that e lists.
func (c *Caller) fetchMemberEndpoints(ctx context.Context, e *endpoint) ([]*endpoint, error) {
	a, err := c.sendOnce(ctx, e, &Request{Method: http.MethodGet, Path: "/v1/cluster"}, time.Time{}, discoveryTimeout)
	if err != nil {
		return nil, err
	}
	if a.Status != http.StatusOK {
		return nil, &NotFromNodeError{Endpoint: e.base, Response: a}
	}
	var status idem.ClusterStatus
	if err := json.Unmarshal(a.Body, &status); err != nil {
		return nil, err
	}
	var listed []*endpoint
	for _, n := range status.Nodes {
		if o := e.trustedEndpointForMember(n.HTTPAddress); o != nil && (a.token == "" || !o.isUnencryptedRemote()) {
			o.member = n.ID
			listed = append(listed, o)
		}
	}
	return listed, nil
}
