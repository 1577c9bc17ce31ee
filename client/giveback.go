package client

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/apicall"
)

const (
	mostUnusedClaims = 100_000
	giveBacksAtOnce  = 16
	// undatedReserve is how long a reserve that was sent without a deadline is still expected.
	undatedReserve = 30 * time.Second
	// After "unclaimed", the pause before the next call grows fourfold between these limits.
	firstRecheck, longestRecheck = 250 * time.Millisecond, 30 * time.Second
)

var errClosedFirst = errors.New("the client was closed before the cluster decided")

// unusedClaim is a claim that may have been granted although the response was lost. Nothing was
// or will be executed with it. Unless it is given back, its key becomes uncertain, and an operator
// has to find out that nothing happened.
type unusedClaim struct {
	c        *Client
	reserve  *idem.ReserveRequest
	failedAt time.Time
	sent     apicall.Sent
	refused  bool // a later try of the reserve was refused
	recheck  time.Duration
}

// giveBacks holds the unused claims until the cluster has decided about them. It has a backlog of
// its own, so that no outcome or doubt waits behind them.
type giveBacks struct {
	backlog   *apicall.Backlog
	noAbandon lack

	mu        sync.Mutex // guards all below
	count     int
	postponed map[*unusedClaim]*time.Timer // they had no claim, but their reserve may still arrive
}

func newGiveBacks() *giveBacks {
	return &giveBacks{backlog: apicall.NewBacklog(giveBacksAtOnce), postponed: map[*unusedClaim]*time.Timer{}}
}

// abandon gives back the claim that req may have got although it failed with err.
func (c *Client) abandon(req ReserveRequest, err error) {
	p := problemOf(err)
	if p == nil {
		return
	}
	undecided := noDecision(err) && p.Applied == idem.AppliedUnknown
	// The refusal of a later try, such as for a rotated token, says nothing about a try without a
	// response. Only a key that belongs to another request, or has expired, cannot go to that one.
	refused := !undecided && req.sent.Unsure && !errors.Is(err, ErrConflict) && !errors.Is(err, ErrExpired)
	if !undecided && !refused {
		return
	}
	p.AttemptID = "" // a retry with it could execute a claim that is released here
	// The caller may change its request as soon as Do has returned.
	req.FormerKeys = slices.Clone(req.FormerKeys)
	if req.Fingerprint != nil {
		req.Fingerprint = new(*req.Fingerprint)
	}
	w, invalid := req.wire(c)
	if invalid != nil {
		return
	}
	req.Request = nil // w points into req, which would keep it in memory
	c.giveBacks.add(&unusedClaim{c: c, reserve: w, failedAt: time.Now(), sent: *req.sent, refused: refused})
}

func (g *giveBacks) add(u *unusedClaim) {
	g.mu.Lock()
	g.count++
	full := g.count > mostUnusedClaims
	g.mu.Unlock()
	switch {
	case full:
		g.end(u, errors.New("100,000 unused claims wait already"))
	case !g.queue(u): // the client is closed, so the caller waits
		ctx, cancel := context.WithTimeout(context.Background(), 2*doubtPatience)
		defer cancel()
		_, err := g.ask(ctx, u)
		g.end(u, err)
	}
}

func (g *giveBacks) queue(u *unusedClaim) bool {
	return g.backlog.Add(0, func(ctx context.Context) bool { return g.work(ctx, u) })
}

// work asks until the cluster decides, or the client is closed. It reports whether the cluster has.
func (g *giveBacks) work(ctx context.Context, u *unusedClaim) bool {
	for {
		expected, err := g.ask(ctx, u)
		switch {
		case err == nil && expected > 0:
			g.postpone(u, expected)
			return true
		case ctx.Err() != nil && err != nil:
			g.end(u, errClosedFirst)
			return false
		case !worthResending(err) || errors.Is(err, errTooLateToRepeat):
			g.end(u, err)
			return !noDecision(err)
		}
		_ = apicall.Pause(ctx, max(unrecordedPause, min(problemOf(err).RetryAfter, time.Minute)))
	}
}

// ask gives u back. If there was no claim, it returns for how long the reserve may still arrive.
func (g *giveBacks) ask(ctx context.Context, u *unusedClaim) (expected time.Duration, err error) {
	if !g.noAbandon.holds() {
		if expected, err = u.abandonThroughProxy(ctx); !cannotAbandon(err) {
			return expected, err
		}
		g.noAbandon.note()
	}
	return 0, u.reserveAndRelease(ctx)
}

// cannotAbandon reports whether err comes from a cluster below feature level 6, or from a proxy
// that does not let the route pass.
func cannotAbandon(err error) bool {
	if proxy, ok := errors.AsType[*apicall.Stranger](err); ok {
		return slices.Contains([]int{http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed}, proxy.Answer.Status)
	}
	return errors.Is(err, errUpgradeNeeded) || errors.Is(err, sentinel(idem.CodeRouteNotFound)) ||
		errors.Is(err, ErrInvalid) && strings.Contains(problemOf(err).Detail, "op must be")
}

// abandonThroughProxy is abandon, but tells a proxy that lacks the route from one that has no node
// to send to, which may answer 404 as well. It asks with an empty reserve, which every node refuses.
func (u *unusedClaim) abandonThroughProxy(ctx context.Context) (expected time.Duration, err error) {
	expected, err = u.abandon(ctx)
	if _, proxy := errors.AsType[*apicall.Stranger](err); !proxy || !cannotAbandon(err) {
		return expected, err
	}
	empty := &apicall.Request{Method: http.MethodPost, Path: u.c.path("reserve"), Body: []byte("{}")}
	err = u.c.api.Call(ctx, empty, func(*apicall.Answer) error {
		return &unexpectedResponse{"the response accepts an empty reserve"}
	})
	if noDecision(err) {
		return 0, &idem.Error{Code: idem.CodeUnavailable, Detail: "the proxy reaches no node"}
	}
	return u.abandon(ctx) // the nodes may have returned just now
}

func (u *unusedClaim) abandon(ctx context.Context) (expected time.Duration, err error) {
	w := u.reserve
	r, err := u.c.post("abandon", &idem.AbandonRequest{
		Key: w.Key, Fingerprint: w.Fingerprint, FormerKeys: w.FormerKeys, AttemptID: w.AttemptID, Generation: u.sent.Generation,
	})
	if err != nil {
		return 0, err
	}
	r.Op = "abandon"
	err = u.c.api.Call(ctx, r, func(a *apicall.Answer) error {
		var body struct {
			Outcome string `json:"outcome"`
		}
		if json.Unmarshal(a.Body, &body) != nil || a.Status != http.StatusOK || !slices.Contains([]string{"released", "doubted", "unclaimed"}, body.Outcome) {
			return &unexpectedResponse{"the response is not that of an abandon"}
		}
		if body.Outcome != "unclaimed" {
			return nil
		}
		if u.sent.Undated {
			u.sent.Undated = false
			u.sent.Extend(a.Time().Add(undatedReserve))
		}
		expected = u.sent.Until.Sub(a.Time()) + time.Millisecond // the API's times are truncated
		return nil
	})
	return expected, err
}

var (
	errTooLateToRepeat = errors.New("below feature level 6 an unused claim is given back only within the settle timeout")
	errRefusedToRepeat = errors.New("below feature level 6 an unused claim is not given back after a try of its reserve was refused")
)

// reserveAndRelease is the way below feature level 6. A late reserve could take over the claim of
// another holder, so it is tried only for the settle timeout.
func (u *unusedClaim) reserveAndRelease(ctx context.Context) error {
	c := u.c
	if u.refused {
		return errRefusedToRepeat
	}
	if time.Since(u.failedAt) >= c.settleTimeout {
		return errTooLateToRepeat
	}
	ask, cancel := context.WithTimeout(ctx, c.settleTimeout)
	defer cancel()
	res, _, err := c.reserve(ask, u.reserve, time.Now(), true, new(apicall.Sent))
	switch {
	case err == nil && res.Claim != nil:
		// With time of its own, because asking may have made the claim.
		ctx, cancel := context.WithTimeout(ctx, c.settleTimeout)
		defer cancel()
		err = c.giveUp(ctx, res.Claim, "the response to the claim was lost; nothing ran")
		if lostBy(err) {
			return nil
		}
		return err
	case worthResending(err):
		return err
	}
	return nil // the attempt holds no claim
}

// postpone asks again after a pause, at the latest when the reserve is no longer expected.
func (g *giveBacks) postpone(u *unusedClaim, expected time.Duration) {
	u.recheck = min(max(4*u.recheck, firstRecheck), longestRecheck)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.postponed[u] = time.AfterFunc(min(u.recheck, max(expected, firstRecheck)), func() {
		g.mu.Lock()
		_, waits := g.postponed[u]
		delete(g.postponed, u)
		g.mu.Unlock()
		if waits && !g.queue(u) {
			g.end(u, errClosedFirst)
		}
	})
}

// end forgets u. With a cause, its key may still be claimed, and this line is all that an operator has.
func (g *giveBacks) end(u *unusedClaim, cause error) {
	g.mu.Lock()
	g.count--
	g.mu.Unlock()
	if cause == nil {
		return
	}
	var key string
	if u.reserve.Key != nil {
		key = *u.reserve.Key
	} else {
		key, _ = u.reserve.Fingerprint.Form()
	}
	u.c.log.Error(apicall.ClaimKept,
		"namespace", u.c.namespace, "key", key, "cause", cause)
}

// close logs the claims that are left, and drops them.
func (g *giveBacks) close() {
	g.backlog.Close()
	g.mu.Lock()
	left := g.postponed
	g.postponed = map[*unusedClaim]*time.Timer{}
	g.mu.Unlock()
	for u, timer := range left {
		timer.Stop()
		g.end(u, errors.New("it had no claim, but the client was closed while its reserve could still arrive"))
	}
}
