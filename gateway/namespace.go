package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
)

const (
	// policyAge is how long a namespace's policy is cached.
	policyAge = 30 * time.Second
	// usualLimit is the maxResponseBytes of a namespace that does not set it.
	usualLimit = 64 << 10
)

// namespace is a client for one namespace, with its cached policy. Nothing is claimed
// before the policy is known. Later it may be slightly out of date. Then an answer may
// be recorded without its body, or with less of it than would be allowed. A reserve
// names the caller rule that its key was formed by, so it is refused if the rule has
// changed.
type namespace struct {
	*client.Client
	log *slog.Logger

	mu     sync.Mutex // guards known, asked, asking, told and shared
	known  *policy    // nil: not known yet, or no longer valid
	asked  time.Time
	asking *look
	told   uint32            // epoch of the caller rules that were logged last
	shared map[string]uint32 // for a middleware's caller rule: the epoch in which it may not be stored

	agreeing chan struct{} // full while a request asks the cluster to take its caller rule

	observing     sync.Mutex     // guards all below, and is held while the cluster is asked
	observed      *client.Client // see observations; nil: not created yet
	observedTried time.Time
	observedFault error
}

// policy is the part of a namespace's policy that a gateway needs.
type policy struct {
	version uint64
	limit   int64 // maxResponseBytes
	replays bool
	reruns  bool // an expired key may be executed again
	keeps   bool // keys are kept for ever
	callers callerRules

	ttl, retention time.Duration
}

// look is a request to the cluster that several goroutines may wait for.
type look struct {
	done chan struct{}
	err  error // valid once done is closed
}

// policy returns the cached policy, and starts a refresh if that is old. started runs a
// function in a new goroutine.
func (n *namespace) policy(ctx context.Context, started func(func())) (*policy, error) {
	n.mu.Lock()
	known := n.known
	if known != nil && (n.asking != nil || time.Since(n.asked) <= policyAge) {
		n.mu.Unlock()
		return known, nil
	}
	l := n.asking
	if l == nil {
		l = &look{done: make(chan struct{})}
		n.asking = l
		started(func() { n.ask(l) })
	}
	n.mu.Unlock()
	if known != nil {
		return known, nil
	}
	select {
	case <-l.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if l.err != nil {
		return nil, l.err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known == nil {
		return nil, errors.New("the namespace has just changed")
	}
	return n.known, nil
}

func (n *namespace) ask(l *look) {
	ctx, cancel := context.WithTimeout(context.Background(), claimTimeout)
	defer cancel()
	ns, err := n.GetNamespace(ctx)
	if err == nil {
		n.learn(ns)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.asking, n.asked, l.err = nil, time.Now(), err
	close(l.done)
}

// learn stores the policy of ns, unless a newer version is known.
func (n *namespace) learn(ns *idem.Namespace) *policy {
	p := policyOf(ns)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known != nil && n.known.version > p.version {
		return n.known
	}
	n.known = p
	return p
}

// forget discards p after the cluster has reported that it is out of date. The next
// claim waits for the new policy.
func (n *namespace) forget(p *policy) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.known == p {
		n.known = nil
	}
}

func policyOf(ns *idem.Namespace) *policy {
	p := &policy{version: ns.Version, limit: usualLimit, replays: ns.Policy.OnDuplicate != nil && *ns.Policy.OnDuplicate == "replay"}
	if ns.Policy.MaxResponseBytes != nil && *ns.Policy.MaxResponseBytes > 0 {
		p.limit = *ns.Policy.MaxResponseBytes
	}
	p.reruns = ns.Policy.OnExpired != nil && *ns.Policy.OnExpired == "rerun"
	p.keeps = ns.Policy.KeepForever != nil && *ns.Policy.KeepForever
	if ns.Policy.TTL != nil && ns.Policy.Retention != nil {
		p.ttl, _ = time.ParseDuration(*ns.Policy.TTL)
		p.retention, _ = time.ParseDuration(*ns.Policy.Retention)
	}
	p.callers = callerRulesOf(ns)
	return p
}

// check compares the namespace's policy with what the rules need. If they do not fit,
// it returns a *PolicyError with the command that corrects the policy.
func (n *namespace) check(ctx context.Context, rules []*Rule) error {
	ns, err := n.GetNamespace(ctx)
	if errors.Is(err, client.ErrNamespaceNotFound) {
		set := "onced ns set " + n.Namespace()
		// With the preset gateway a key can be executed again after minutes. That is
		// meant for trades.
		if slices.ContainsFunc(rules, (*Rule).fingerprints) {
			set += " --preset gateway"
		}
		if i := slices.IndexFunc(rules, func(r *Rule) bool { return r.sender != nil }); i >= 0 {
			set += rules[i].retentionFlag()
		}
		return &PolicyError{n.Namespace(), "does not exist", set}
	}
	if err != nil {
		return fmt.Errorf("namespace %s: %w", n.Namespace(), err)
	}
	p := n.learn(ns)
	set, warned := "onced ns set "+n.Namespace(), false
	for _, r := range rules {
		again := p.reruns && !r.fingerprints()
		if r.OnDuplicate != Reject && !p.replays {
			mend := " --on-duplicate replay"
			if again { // it was set up for trades
				mend = " --preset strict"
			}
			return &PolicyError{n.Namespace(), "rejects duplicates, so that nothing can be replayed from it (on-duplicate)", set + mend}
		}
		if err := r.remembers(n.Namespace(), p); err != nil {
			return err
		}
		if again && ns.Policy.TTL != nil && !warned {
			warned = true
			n.log.Warn("a request that is repeated after the ttl runs again. If it must not, set on-expired to reject",
				"namespace", n.Namespace(), "ttl", *ns.Policy.TTL, "command", set+" --on-expired reject")
		}
		if p, err = n.agree(ctx, p, r); err != nil {
			return err
		}
		if problem, mend := r.fits(p); problem != "" {
			return &PolicyError{n.Namespace(), problem, mend}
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
