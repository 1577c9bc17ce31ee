package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const (
	// policyCacheTTL is how long a namespace's policy is cached.
	policyCacheTTL = 30 * time.Second
	// defaultMaxResponseBytes is the maxResponseBytes of a namespace that does not set it.
	defaultMaxResponseBytes = 256 << 10
)

// namespaceClient is a client for one namespace, with its cached policy. Nothing is claimed
// before the policy is known. Later it may be slightly out of date. Then a response may
// be recorded without its body, or with less of it than would be allowed. A reserve
// names the caller rule that its key was formed by, so it is refused if the rule has
// changed.
type namespaceClient struct {
	*client.Client
	log      *slog.Logger
	timeouts *atomic.Pointer[guardTimeouts] // the guard's

	mu           sync.Mutex       // guards cached, fetchedAt, fetching, loggedEpoch and skippedRules
	cached       *namespacePolicy // nil: not known yet, or no longer valid
	fetchedAt    time.Time
	fetching     *inFlightPolicyFetch
	loggedEpoch  uint32            // epoch of the caller rules that were logged last
	skippedRules map[string]uint32 // for a middleware's caller rule: the epoch in which it may not be stored

	storingRule chan struct{} // a semaphore, held while a request asks the cluster to store its caller rule

	observedMu    sync.Mutex     // guards all below, and is held while the cluster is asked
	observed      *client.Client // see observeModeClient; nil: not created yet
	observedTried time.Time
	observedErr   error
}

// namespacePolicy is the part of a namespace's policy that a gateway needs.
type namespacePolicy struct {
	version          uint64
	maxResponseBytes int64 // maxResponseBytes
	replays          bool
	reruns           bool // an expired key may be executed again
	takesOver        bool // a key whose lease has expired may be executed again
	keepsForever     bool // keys are kept for ever
	callers          callerIdentityRules

	ttl, retention time.Duration
}

// inFlightPolicyFetch is a request for a namespace's policy, which several goroutines may wait for.
type inFlightPolicyFetch struct {
	done chan struct{}
	err  error // valid once done is closed
}

// cachedPolicy returns the cached policy, and starts a refresh if that is old. startGoroutine runs a
// function in a new goroutine.
func (n *namespaceClient) cachedPolicy(ctx context.Context, startGoroutine func(func())) (*namespacePolicy, error) {
	n.mu.Lock()
	cached := n.cached
	if cached != nil && (n.fetching != nil || time.Since(n.fetchedAt) <= policyCacheTTL) {
		n.mu.Unlock()
		return cached, nil
	}

	fetch := n.fetching
	if fetch == nil {
		fetch = &inFlightPolicyFetch{done: make(chan struct{})}
		n.fetching = fetch
		startGoroutine(func() { n.fetchPolicy(fetch) })
	}
	n.mu.Unlock()

	if cached != nil {
		return cached, nil
	}
	select {
	case <-fetch.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if fetch.err != nil {
		return nil, fetch.err
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cached == nil {
		return nil, errors.New("the namespace has just changed")
	}
	return n.cached, nil
}

func (n *namespaceClient) fetchPolicy(fetch *inFlightPolicyFetch) {
	ctx, cancel := context.WithTimeout(context.Background(), n.timeouts.Load().claim)
	defer cancel()
	ns, err := n.GetNamespace(ctx)
	if err == nil {
		n.cachePolicy(ns)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.fetching, n.fetchedAt, fetch.err = nil, time.Now(), err
	close(fetch.done)
}

// cachePolicy stores the policy of ns, unless a newer version is known.
func (n *namespaceClient) cachePolicy(ns *idem.Namespace) *namespacePolicy {
	p := parseNamespacePolicy(ns)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cached != nil && n.cached.version > p.version {
		return n.cached
	}
	n.cached = p
	return p
}

// invalidatePolicy discards p after the cluster has reported that it is out of date. The next
// claim waits for the new policy.
func (n *namespaceClient) invalidatePolicy(p *namespacePolicy) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cached == p {
		n.cached = nil
	}
}

func parseNamespacePolicy(ns *idem.Namespace) *namespacePolicy {
	p := &namespacePolicy{
		version:          ns.Version,
		maxResponseBytes: defaultMaxResponseBytes,
		replays:          ns.Policy.OnDuplicate != nil && *ns.Policy.OnDuplicate == "replay",
	}
	if ns.Policy.MaxResponseBytes != nil {
		p.maxResponseBytes = *ns.Policy.MaxResponseBytes
	}
	p.reruns = ns.Policy.OnExpired != nil && *ns.Policy.OnExpired == "rerun"
	p.takesOver = ns.Policy.OnLeaseExpiry != nil && *ns.Policy.OnLeaseExpiry == "rerun"
	p.keepsForever = ns.Policy.KeepForever != nil && *ns.Policy.KeepForever
	if ns.Policy.TTL != nil && ns.Policy.Retention != nil {
		p.ttl, _ = time.ParseDuration(*ns.Policy.TTL)
		p.retention, _ = time.ParseDuration(*ns.Policy.Retention)
	}
	p.callers = parseCallerRules(ns)
	return p
}

// checkPolicyFitsRules compares the namespace's policy with what the rules need. If they do not fit,
// it returns a *PolicyError with the command that corrects the policy.
func (n *namespaceClient) checkPolicyFitsRules(ctx context.Context, rules []*Rule) error {
	ns, err := n.GetNamespace(ctx)
	if errors.Is(err, client.ErrNamespaceNotFound) {
		set := "onced ns set " + n.Namespace()
		// With the preset gateway a key can be executed again after minutes. That is
		// meant for trades.
		if slices.ContainsFunc(rules, (*Rule).usesFingerprintKey) {
			set += " --preset gateway"
		}
		return &PolicyError{n.Namespace(), "does not exist", set}
	}
	if err != nil {
		return fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}

	p := n.cachePolicy(ns)
	set, warned := "onced ns set "+n.Namespace(), false
	for _, r := range rules {
		rerunsExpired := p.reruns && !r.usesFingerprintKey()
		if r.OnDuplicate != Reject && !p.replays {
			fix := " --on-duplicate replay"
			if rerunsExpired { // it was set up for trades
				fix = " --preset strict"
			}
			return &PolicyError{
				n.Namespace(),
				"rejects duplicates, so that nothing can be replayed from it (on-duplicate)",
				set + fix,
			}
		}

		setting := r.settingThatNeedsExclusiveClaim()
		if expiry := ns.Policy.OnLeaseExpiry; setting != "" && len(r.Methods) > 0 && expiry != nil && *expiry == "rerun" {
			return &PolicyError{
				n.Namespace(),
				"lets a retry run an uncertain key again (onLeaseExpiry: rerun), " +
					"which a route with " + setting + " rules out",
				commandToEndReruns(n.Namespace()),
			}
		}
		if err := r.checkWebhookRetention(n.Namespace(), p); err != nil {
			return err
		}

		if rerunsExpired && ns.Policy.TTL != nil && !warned {
			warned = true
			n.log.Warn("a request that is repeated after the ttl runs again. If it must not, set on-expired to reject",
				"namespace", n.Namespace(), "ttl", *ns.Policy.TTL, "command", set+" --on-expired reject")
		}

		if p, err = n.reconcileCallerRule(ctx, p, r); err != nil {
			return err
		}
		if problem, fix := r.checkProbeFitsNamespacePolicy(p); problem != "" {
			return &PolicyError{n.Namespace(), problem, fix}
		}
	}
	return nil
}

// PolicyError says that the policy of a namespace does not fit a rule. Command is the
// command that corrects it.
type PolicyError struct {
	Namespace string
	Problem   string
	Command   string
}

func (e *PolicyError) Error() string {
	return "namespace " + e.Namespace + " " + e.Problem + "; set it with: " + e.Command
}
