package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// callerRules are the namespace's rules for identifying callers.
type callerRules struct {
	epoch   uint32
	now     Caller
	formers []Caller // earlier rules that records still depend on
	unknown error    // this version does not know the kind of one of the rules
}

func callerRulesOf(ns *idem.Namespace) callerRules {
	c := callerRules{epoch: ns.CallerEpoch, formers: make([]Caller, len(ns.FormerCallers))}
	read := func(dst *Caller, text string) {
		if text != "" {
			c.unknown = errors.Join(c.unknown, dst.UnmarshalText([]byte(text)))
		}
	}
	if ns.Policy.Caller != nil {
		read(&c.now, *ns.Policy.Caller)
	}
	for i, text := range ns.FormerCallers {
		read(&c.formers[i], text)
	}
	return c
}

// agree makes sure that a rule and its namespace identify callers in the same way. A
// namespace without a rule takes that of the gateway. agree returns the resulting
// policy, or a *PolicyError.
func (n *namespace) agree(ctx context.Context, p *policy, r *Rule) (*policy, error) {
	own := r.Caller.String()
	switch {
	case own == "" || p.callers.now.Kind != "" || p.callers.unknown != nil:
	case r.Mode == Observe: // use the rule without storing it in the namespace
		would := *p
		would.callers.now = r.Caller
		p = &would
	case r.Upstream == nil:
		if n.leftShared(p, own) {
			break
		}
		var err error
		if p, err = n.inTurn(ctx, p, own, n.offer); err != nil {
			return nil, err
		}
	default:
		var err error
		if p, err = n.inTurn(ctx, p, own, n.propose); err != nil {
			return nil, err
		}
	}
	now := r.callerUnder(p).String()
	switch {
	case p.callers.unknown != nil:
		return nil, &PolicyError{n.Namespace(), "identifies callers in a way that this version does not know: " + p.callers.unknown.Error(), "onced ns set " + n.Namespace() + " --caller RULE"}
	case own != "" && own != now:
		mend := "--caller " + now
		if now == CallerFunction { // no flag can supply a function
			mend = neededToFollow(p.callers.now)
		}
		return nil, &PolicyError{n.Namespace(), "identifies callers by " + now + ", and this gateway by " + own, mend}
	}
	if err := r.follows(p.callers.now); err != nil {
		return nil, &PolicyError{n.Namespace(), "identifies callers by " + now + ", and this gateway cannot: " + err.Error(), neededToFollow(p.callers.now)}
	}
	for _, former := range p.callers.formers {
		if err := r.follows(former); err != nil {
			return nil, &PolicyError{
				n.Namespace(), "has records from when callers were identified by " + former.String() + ", and this gateway cannot: " + err.Error(),
				neededToFollow(former),
			}
		}
	}
	if r.sender == nil || now != "" && now != CallerNone { // a webhook compares no credentials
		n.tellCallers(&p.callers, own)
	}
	return p, nil
}

// neededToFollow says what a guard needs that cannot identify callers by c.
func neededToFollow(c Caller) string {
	const elsewhere = ". Another service needs a namespace of its own. Do not move the same service there: its retries would run again"
	switch c.Kind {
	case CallerFunction:
		return "a middleware that has the caller function, in place of this guard" + elsewhere
	case CallerWhoami:
		return "a gateway, in place of this middleware" + elsewhere
	}
	return "--trusted-proxies, and the addresses of the proxies that set " + c.Name
}

// inTurn lets one request at a time ask the cluster to store a rule, and the others use its result.
// Otherwise a slow cluster would get such a call from each of them.
func (n *namespace) inTurn(ctx context.Context, p *policy, own string, store func(context.Context, *policy, string) (*policy, error)) (*policy, error) {
	select {
	case n.agreeing <- struct{}{}:
		defer func() { <-n.agreeing }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	n.mu.Lock()
	if n.known != nil && n.known.version > p.version {
		p = n.known
	}
	n.mu.Unlock()
	if p.callers.now.Kind != "" || p.callers.unknown != nil {
		return p, nil
	}
	return store(ctx, p, own)
}

// leftShared reports whether offer has decided not to store a middleware's rule.
func (n *namespace) leftShared(p *policy, own string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	epoch, decided := n.shared[own]
	return decided && epoch == p.callers.epoch
}

// callerUnder returns how the rule identifies callers under a policy. A middleware keeps
// its own way where the namespace has none.
func (r *Rule) callerUnder(p *policy) Caller {
	if p.callers.now.Kind == "" && r.Upstream == nil {
		return r.Caller
	}
	return p.callers.now
}

// offer stores a middleware's rule in a namespace that has none, unless another guard
// may serve by the empty rule. A gateway would stop at "function", and would show
// answers to all callers at "none".
func (n *namespace) offer(ctx context.Context, p *policy, own string) (*policy, error) {
	if n.leftShared(p, own) {
		return p, nil
	}
	ns, err := n.GetNamespace(ctx) // callerInUse changes without a new version
	if err != nil {
		return nil, fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}
	if p = n.learn(ns); p.callers.now.Kind != "" || p.callers.unknown != nil {
		return p, nil
	}
	free := ns.CallerInUse == nil || !*ns.CallerInUse
	if free && own == CallerNone {
		page, err := n.List(ctx, client.ListRequest{Limit: 1})
		if err != nil && !errors.Is(err, client.ErrForbidden) {
			return nil, fmt.Errorf("namespace %s: %w", n.Namespace(), err)
		}
		free = ns.CallerInUse != nil && err == nil && len(page.Records) == 0 && page.NextCursor == ""
	}
	if free {
		return n.propose(ctx, p, own)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.shared[own] != p.callers.epoch {
		n.log.Warn("the namespace has no caller rule, and another guard may serve by that: it is left so, and callers share their keys. Set the rule if all its guards can follow it, or use a namespace of its own",
			"namespace", n.Namespace(), "command", "onced ns set "+n.Namespace()+" --caller "+own)
	}
	n.shared[own] = p.callers.epoch
	return p, nil
}

// propose stores a gateway's rule in a namespace that has none. If another gateway was
// first, that one's rule applies.
func (n *namespace) propose(ctx context.Context, p *policy, own string) (*policy, error) {
	ns, err := n.PutNamespace(ctx, idem.Policy{Caller: &own}, p.version)
	if errors.Is(err, client.ErrStaleVersion) {
		ns, err = n.GetNamespace(ctx)
	}
	if errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrForbidden) {
		return nil, &PolicyError{n.Namespace(), fmt.Sprintf("does not take the caller rule %s: %v", own, err), "onced ns set " + n.Namespace() + " --caller " + own}
	}
	if err != nil {
		return nil, fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}
	return n.learn(ns), nil
}

// tellCallers logs what the namespace's rule means for its callers, once for each rule.
func (n *namespace) tellCallers(c *callerRules, own string) {
	n.mu.Lock()
	told, changed := n.told == c.epoch, n.told != 0
	n.told = c.epoch
	n.mu.Unlock()
	switch {
	case told, own != "" && c.now.Kind == "":
	case own == "" && (c.now.Kind == CallerNone || changed && c.now.Kind != ""):
		n.log.Warn("this guard has no caller setting and follows the rule of its namespace, so it does not compare credentials. Set caller to confirm that, or use a namespace of its own",
			"namespace", n.Namespace(), "caller", c.now.String())
	case c.now.Kind == "":
		n.log.Info("callers share their keys, and a response is replayed only to the first caller's credentials: a client that changes its token between retries gets 422. Set caller to identify them",
			"namespace", n.Namespace())
	case c.now.Kind == CallerHeader && slices.Contains(secrets, c.now.Name):
		n.log.Warn("callers are identified by a credential: a request that is retried with a new one runs again. Use this only for API keys that never change",
			"namespace", n.Namespace(), "caller", c.now.String())
	default:
		n.log.Info("callers are told apart", "namespace", n.Namespace(), "caller", c.now.String())
	}
}
