package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

// callerIdentityRules are the namespace's rules for identifying callers.
type callerIdentityRules struct {
	epoch    uint32
	current  Caller
	former   []Caller // earlier rules that records still depend on
	parseErr error    // this version does not know the kind of one of the rules
}

func parseCallerRules(ns *idem.Namespace) callerIdentityRules {
	c := callerIdentityRules{epoch: ns.CallerEpoch, former: make([]Caller, len(ns.FormerCallers))}
	read := func(dst *Caller, text string) {
		if text != "" {
			c.parseErr = errors.Join(c.parseErr, dst.UnmarshalText([]byte(text)))
		}
	}
	if ns.Policy.Caller != nil {
		read(&c.current, *ns.Policy.Caller)
	}
	for i, text := range ns.FormerCallers {
		read(&c.former[i], text)
	}
	return c
}

// reconcileCallerRule makes sure that a rule and its namespace identify callers in the same way. A
// namespace without a rule gets that of the gateway. It returns the resulting policy, or a
// *PolicyError.
func (n *namespaceClient) reconcileCallerRule(ctx context.Context, p *namespacePolicy, r *Rule) (*namespacePolicy, error) {
	own := r.Caller.String()
	switch {
	case own == "" || p.callers.current.Kind != "" || p.callers.parseErr != nil:
	case r.Mode == Observe: // use the rule without storing it in the namespace
		simulated := *p
		simulated.callers.current = r.Caller
		p = &simulated
	case r.Upstream == nil:
		if n.hasSkippedStoringCallerRule(p, own) {
			break
		}
		var err error
		if p, err = n.storeCallerRuleSerially(ctx, p, own, n.storeCallerRuleUnlessInUse); err != nil {
			return nil, err
		}
	default:
		var err error
		if p, err = n.storeCallerRuleSerially(ctx, p, own, n.storeCallerRule); err != nil {
			return nil, err
		}
	}

	now := r.effectiveCallerRule(p).String()
	switch {
	case p.callers.parseErr != nil:
		return nil, &PolicyError{
			n.Namespace(),
			"identifies callers in a way that this version does not know: " + p.callers.parseErr.Error(),
			"onced ns set " + n.Namespace() + " --caller RULE",
		}
	case own != "" && own != now:
		fix := "--caller " + now
		if now == CallerFunction { // no flag can supply a function
			fix = adviceForUnusableCallerRule(p.callers.current)
		}
		return nil, &PolicyError{n.Namespace(), "identifies callers by " + now + ", and this gateway by " + own, fix}
	}

	if err := r.checkCallerRuleUsable(p.callers.current); err != nil {
		return nil, &PolicyError{
			n.Namespace(),
			"identifies callers by " + now + ", and this gateway cannot: " + err.Error(),
			adviceForUnusableCallerRule(p.callers.current),
		}
	}
	for _, former := range p.callers.former {
		if err := r.checkCallerRuleUsable(former); err != nil {
			return nil, &PolicyError{
				n.Namespace(),
				"has records from when callers were identified by " + former.String() +
					", and this gateway cannot: " + err.Error(),
				adviceForUnusableCallerRule(former),
			}
		}
	}

	if r.webhookVerifier == nil || now != "" && now != CallerNone { // a webhook compares no credentials
		n.logCallerRuleOnce(&p.callers, own)
	}
	return p, nil
}

const otherNamespaceAdvice = ". Another service needs a namespace of its own. " +
	"Do not move the same service there: its retries would run again"

// adviceForUnusableCallerRule says what a guard needs that cannot identify callers by c.
func adviceForUnusableCallerRule(c Caller) string {
	switch c.Kind {
	case CallerFunction:
		return "a middleware that has the caller function, in place of this guard" + otherNamespaceAdvice
	case CallerWhoami:
		return "a gateway, in place of this middleware" + otherNamespaceAdvice
	}
	return "--trusted-proxies, and the addresses of the proxies that set " + c.Name
}

// storeCallerRuleSerially lets one request at a time ask the cluster to store a rule, and the others use its result.
// Otherwise a slow cluster would get such a call from each of them.
func (n *namespaceClient) storeCallerRuleSerially(
	ctx context.Context,
	p *namespacePolicy,
	own string,
	store func(context.Context, *namespacePolicy, string) (*namespacePolicy, error),
) (*namespacePolicy, error) {
	select {
	case n.storingRule <- struct{}{}:
		defer func() { <-n.storingRule }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	n.mu.Lock()
	if n.cached != nil && n.cached.version > p.version {
		p = n.cached
	}
	n.mu.Unlock()
	if p.callers.current.Kind != "" || p.callers.parseErr != nil {
		return p, nil
	}
	return store(ctx, p, own)
}

// hasSkippedStoringCallerRule reports whether storeCallerRuleUnlessInUse has decided not to store a
// middleware's rule.
func (n *namespaceClient) hasSkippedStoringCallerRule(p *namespacePolicy, own string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	epoch, decided := n.skippedRules[own]
	return decided && epoch == p.callers.epoch
}

// effectiveCallerRule returns how the rule identifies callers under a policy. A middleware keeps
// its own way where the namespace has none.
func (r *Rule) effectiveCallerRule(p *namespacePolicy) Caller {
	if p.callers.current.Kind == "" && r.Upstream == nil {
		return r.Caller
	}
	return p.callers.current
}

// storeCallerRuleUnlessInUse stores a middleware's rule in a namespace that has none, unless another guard
// may already serve the namespace without a rule. Such a gateway would stop serving under the rule
// "function", and would show responses to all callers under "none".
func (n *namespaceClient) storeCallerRuleUnlessInUse(
	ctx context.Context, p *namespacePolicy, own string,
) (*namespacePolicy, error) {
	if n.hasSkippedStoringCallerRule(p, own) {
		return p, nil
	}

	ns, err := n.GetNamespace(ctx) // callerInUse changes without a new version
	if err != nil {
		return nil, fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}
	if p = n.cachePolicy(ns); p.callers.current.Kind != "" || p.callers.parseErr != nil {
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
		return n.storeCallerRule(ctx, p, own)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.skippedRules[own] != p.callers.epoch {
		n.log.Warn("the namespace has no caller rule, and another guard may serve by that: it is left so, and callers share their keys. Set the rule if all its guards can follow it"+otherNamespaceAdvice,
			"namespace", n.Namespace(), "command", "onced ns set "+n.Namespace()+" --caller "+own)
	}
	n.skippedRules[own] = p.callers.epoch
	return p, nil
}

// storeCallerRule stores a gateway's rule in a namespace that has none. If another gateway was
// first, that one's rule applies.
func (n *namespaceClient) storeCallerRule(ctx context.Context, p *namespacePolicy, own string) (*namespacePolicy, error) {
	ns, err := n.PutNamespace(ctx, idem.Policy{Caller: &own}, p.version)
	if errors.Is(err, client.ErrStaleVersion) {
		ns, err = n.GetNamespace(ctx)
	}
	if errors.Is(err, client.ErrInvalid) || errors.Is(err, client.ErrForbidden) {
		return nil, &PolicyError{
			n.Namespace(),
			fmt.Sprintf("does not take the caller rule %s: %v", own, err),
			"onced ns set " + n.Namespace() + " --caller " + own,
		}
	}
	if err != nil {
		return nil, fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}
	return n.cachePolicy(ns), nil
}

// logCallerRuleOnce logs what the namespace's rule means for its callers, once for each rule.
func (n *namespaceClient) logCallerRuleOnce(c *callerIdentityRules, own string) {
	n.mu.Lock()
	logged, changed := n.loggedEpoch == c.epoch, n.loggedEpoch != 0
	n.loggedEpoch = c.epoch
	n.mu.Unlock()
	switch {
	case logged, own != "" && c.current.Kind == "":
	case own == "" && (c.current.Kind == CallerNone || changed && c.current.Kind != ""):
		n.log.Warn("this guard has no caller setting and follows the rule of its namespace, so it does not compare credentials. Set caller to confirm that"+otherNamespaceAdvice,
			"namespace", n.Namespace(), "caller", c.current.String())
	case c.current.Kind == "":
		n.log.Info("callers share their keys, and a response is replayed only to the first caller's credentials: a client that changes its token between retries gets 422. Set caller to identify them, unless the key is an order that several callers may pay: each could then pay it again",
			"namespace", n.Namespace())
	case c.current.Kind == CallerHeader && slices.Contains(secretHeaders, c.current.Name):
		n.log.Warn("callers are identified by a credential: a request that is retried with a new one runs again. Use this only for API keys that never change",
			"namespace", n.Namespace(), "caller", c.current.String())
	default:
		n.log.Info("callers are told apart", "namespace", n.Namespace(), "caller", c.current.String())
	}
}
