package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/onced/onced/client"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/sentkey"
)

// claim is a guarded request on its way to the cluster: either it is executed, or its
// caller gets the recorded outcome.
type claim struct {
	g    *Guard
	rule *Rule
	in   *incoming
	ns   *namespace
	id   identity
	call client.Call

	policy *policy  // the namespace's policy when the key was formed
	hashes []string // hashes of the caller according to the former caller rules and the other reading of the key

	passwordKeys []string // the keys whose hashes cover a password
	formerHashes []string // the hashes without the request's signer, as 0.1.0 stored them

	query string // ends the operation of a webhook; see querySuffix

	byID    bool          // a verified webhook: neither the request nor its credentials are compared
	respelt *http.Request // the request as the record spells its path; nil: as it was sent

	ownCorrelation bool // X-Correlation-Id supplies the key or the caller, and reaches the service as it was sent

	bounded bool // it may be refused if too many claims wait for the cluster
	waits   bool // it counts among those
	shed    bool // it was refused so
}

// mostFormerKeys is how many former keys the cluster accepts.
const mostFormerKeys = 4

// names returns all names that the record may have.
func (c *claim) names() []string { return append([]string{c.call.Key}, c.call.FormerKeys...) }

// claim prepares the call for a request. It returns nil if the request has no key and
// may pass without one. address must complete the call before it is made.
func (g *Guard) claim(in *incoming, rule *Rule, correlation string) (*claim, *idem.Error) {
	if rule.sender != nil {
		if e := g.verify(in, rule); e != nil {
			return nil, e
		}
	}
	id, e := rule.identify(in)
	switch {
	case id.absent && rule.KeyOptional:
		if id.unread {
			g.warnOnce(rule, "unguarded request: keys are optional and in the body, and this body is neither JSON nor a form", "type", fmt.Sprintf("%.100s", in.r.Header.Get("Content-Type")))
		}
		return nil, nil
	case e != nil:
		if rule.unverified() { // its sender reads no response
			g.warnOnce(rule, "a webhook is refused, because its key is missing or malformed", "cause", e.Detail, "next", "check the route's key against a real delivery")
		}
		return nil, e
	}
	ns, err := g.namespace(rule)
	if err != nil {
		return nil, &idem.Error{Code: idem.CodeUnavailable}
	}
	c := &claim{g: g, rule: rule, in: in, ns: ns, id: id, byID: rule.sender != nil && !rule.unverified(), call: client.Call{
		TTL: rule.TTL, Lease: rule.Timeout + leaseMargin, ClaimTimeout: claimTimeout, CorrelationID: correlation,
	}}
	c.query = rule.querySuffix(in.r.URL.RawQuery)
	c.call.Operation, c.call.Request = withSuffix(rule.operation(in.r), c.query), c.compared()
	if rule.OnDuplicate == Wait {
		c.call.Wait = rule.Wait
	}
	if rule.Mode == Enforce {
		c.call.RedriveFor = rule.RedriveFor
	}
	return c, nil
}

// compared returns what the stored digest of the request covers.
func (c *claim) compared() any {
	if c.byID {
		return map[string]bool{"webhook": true}
	}
	if c.rule.unverified() { // the query is in the operation
		return c.in.withoutQuery().request(c.rule.accountOf(c.in.r), c.rule.Ignore)
	}
	return c.in.request(c.rule.accountOf(c.in.r), c.rule.Ignore)
}

// address identifies the caller and puts the key into the call: its current name in the
// namespace, and its names according to the former caller rules that records still
// depend on.
func (c *claim) address() *idem.Error {
	ctx, began := c.in.r.Context(), time.Now()
	counted := c.waits // do may have entered already
	if !counted {
		if refused := c.enter(); refused != nil {
			return refused
		}
	}
	p, err := c.ns.policy(ctx, c.g.alive.Go) // within claimTimeout
	if err == nil {
		if c.rule.Caller.Kind != "" || p.callers.now.Kind != "" || len(p.callers.formers) > 0 { // otherwise nobody is asked
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, began.Add(claimTimeout+whoamiTime+c.rule.ConnectWait))
			defer cancel()
		}
		p, err = c.ns.agree(ctx, p, c.rule)
	}
	if !counted {
		c.leave()
	}
	if err != nil {
		if c.in.r.Context().Err() == nil {
			c.logRefusal("the namespace's caller rule is not known", err)
		}
		return refusalOf(err)
	}
	c.passwordKeys, c.formerHashes = nil, nil
	by := c.rule.callerUnder(p)
	c.g.warnRedrive(c.rule, by)
	now, refused := c.name(ctx, by, p.callers.now.Kind == "")
	if refused != nil {
		return refused
	}
	c.call.ProbeURL = ""
	if c.rule.Probe != nil && !c.id.recoded {
		if problem, _ := c.rule.fits(p); problem == "" {
			c.call.ProbeURL = c.rule.Probe.at(c.id.sent, now.who)
		}
	}
	c.policy, c.hashes = p, nil
	c.call.Key, c.call.Fingerprint, c.call.CredentialHash = now.key, now.fingerprint, now.hash
	c.call.CallerEpoch, c.call.FormerKeys, c.call.KeyBorn = p.callers.epoch, nil, time.Time{}
	if born, ok := idem.BirthOfUUIDv7(c.id.sent); ok && now.key != c.id.sent {
		c.call.KeyBorn = time.UnixMilli(born)
	}
	all := []named{now}
	if by.Kind != p.callers.now.Kind { // a neighbour may have recorded it, by the credentials
		theirs, _ := c.name(ctx, Caller{}, true) // without an identity nothing is refused
		if theirs.hash != "" {
			c.hashes, all = append(c.hashes, theirs.hash), append(all, theirs)
		}
	}
	for _, former := range p.callers.formers {
		before, refused := c.name(ctx, former, false)
		if refused != nil {
			return refused
		}
		key := before.key
		if before.fingerprint != nil {
			key, _ = before.fingerprint.Form()
		}
		c.call.FormerKeys = append(c.call.FormerKeys, key)
		c.hashes = append(c.hashes, before.hash)
		all = append(all, before)
	}
	for _, n := range all {
		if c.id.other == "" {
			break
		}
		if key := (sentkey.Key{Sent: c.id.other, Caller: n.owner, Mode: c.id.mode}).Stored(); len(c.call.FormerKeys) < mostFormerKeys && !slices.Contains(c.call.FormerKeys, key) {
			c.call.FormerKeys = append(c.call.FormerKeys, key)
		}
		c.hashes = append(c.hashes, c.hash(n.by, n.who, c.id.other))
	}
	c.hashes = append(c.hashes, c.formerHashes...)
	c.hideCaller(all)
	c.call.SentKey = c.sentKey(all)
	if c.call.Wait > 0 && c.outerMark(c.names()...) != "" {
		c.call.Wait = 0 // it would wait for itself
	}
	return nil
}

// logRefusal logs why the cluster has not decided a request.
func (c *claim) logRefusal(why string, cause error) {
	if errors.Is(cause, client.ErrWrongCluster) {
		why = "an endpoint belongs to another cluster"
	}
	c.g.logOf(c.in.r).Warn("refused: "+why, "rule", c.rule.Name, "cause", cause)
}

// named is a key as it is called under one caller rule, with the hash that decides who
// may see its outcome.
type named struct {
	key         string
	fingerprint *idem.Fingerprint
	hash        string
	by          Caller
	who         string // the caller's identity, or ""
	owner       string // who, if it is part of the key
}

// name names the key under a caller rule. If keys are shared, the identity only decides
// who may see the outcome.
func (c *claim) name(ctx context.Context, by Caller, shared bool) (n named, refused *idem.Error) {
	sent := c.id.key
	if c.id.fingerprint != nil {
		sent, _ = c.id.fingerprint.Form() // checked when it was made
	}
	who := ""
	if by.Kind != "" && by.Kind != CallerNone {
		if who, refused = c.g.identityOf(c.in.r.WithContext(ctx), c.rule, by); refused != nil {
			return n, refused
		}
	}
	n.by, n.who, n.hash = by, who, c.hash(by, who, sent)
	if !shared {
		n.owner = who
	}
	if c.id.fingerprint == nil {
		n.key = sentkey.Key{Sent: c.id.sent, Caller: n.owner, Mode: c.id.mode}.Stored()
		return n, nil
	}
	f := *c.id.fingerprint
	f.Caller = n.owner
	n.fingerprint = &f
	return n, nil
}

// hash returns what decides who may see the outcome of a key under a caller rule.
func (c *claim) hash(by Caller, who, key string) string {
	switch by.Kind {
	case "":
		if c.byID || c.rule.unverified() {
			return ""
		}
		if hasPassword(c.in.r) {
			c.passwordKeys = append(c.passwordKeys, key)
		}
		namespace, unsigned := c.ns.Namespace(), c.rule.credentialsOf(c.in.r)
		shown := c.rule.withSigner(slices.Clip(unsigned), c.in.r.Header)
		if len(shown) > len(unsigned) {
			c.formerHashes = append(c.formerHashes, c.g.credentialHash(c.in.r, unsigned, namespace, namespace, key))
		}
		return c.g.credentialHash(c.in.r, shown, namespace, namespace, key)
	case CallerNone:
		return ""
	}
	return identityHash(by, who, key)
}

var errUpgradeNeeded error = &idem.Error{Code: idem.CodeUpgradeNeeded}

// do makes the call with the client on. Until the request has been executed, do repeats
// the call if the namespace's caller rule has changed, or if the record may be that of
// the same request in another form. An outcome from before a change of the rule is shown
// to the caller who could see it then.
func (c *claim) do(ctx context.Context, on *client.Client, run runFunc) (out client.Outcome[jsontext.Value], err error) {
	if refused := c.enter(); refused != nil {
		return out, refused
	}
	defer c.leave()
	ran := false
	once := func(ctx context.Context, a client.Attempt) (jsontext.Value, error) {
		ran = true
		c.leave()
		return run(ctx, a)
	}
	options := []client.DoOption{client.Detached(), client.OutlastLease()}
	if c.keyIsEffectID() {
		options = append(options, client.OwnEffectID())
	}
	bodiless, reconciled, own := false, false, c.call.CredentialHash
	for range 20 {
		out, err = c.ask(ctx, on, once, options)
		if !ran && len(c.hashes) == 0 && errors.Is(err, client.ErrOtherCredentials) {
			c.hashes, c.passwordKeys = c.missalted(), nil
		}
		if !ran && !reconciled && errors.Is(err, client.ErrConflict) {
			reconciled = true
			again, undecided := c.reconcile(ctx, on, err)
			if undecided != nil {
				return out, undecided
			}
			if again {
				continue
			}
		}
		switch {
		case ran:
			return out, err
		case errors.Is(err, client.ErrCallerChanged):
			c.ns.forget(c.policy)
			if refused := c.address(); refused != nil {
				return out, refused
			}
			own = c.call.CredentialHash
		case c.call.ProbeURL != "" && (errors.Is(err, errUpgradeNeeded) || errors.Is(err, client.ErrInvalid)):
			c.call.ProbeURL = "" // nodes of the previous version do not know it, and newer nodes refuse it until all are upgraded
		case errors.Is(err, client.ErrOtherCredentials) && len(c.hashes) > 0:
			c.call.CredentialHash, c.hashes = c.hashes[0], c.hashes[1:]
		case len(c.formerHashes) > 0 && blamesCredentials(err):
			c.call.CredentialHash, c.formerHashes = c.formerHashes[0], nil
		case (c.byID || c.rule.unverified()) && errors.Is(err, client.ErrConflict) && c.reconcileQuery(ctx, on, err):
		case c.rule.Operation == "" && c.respelt == nil && onlyOperationDiffers(err):
			if err = c.respell(ctx, on, err); err != nil {
				return out, err
			}
		case c.byID && errors.Is(err, client.ErrConflict):
			c.byID, reconciled = false, false // the record may be from before the route had its preset
			c.call.Request = c.compared()
			if refused := c.address(); refused != nil {
				return out, refused
			}
			if c.rule.Mode == Observe {
				c.call.CallerEpoch = 0
			}
		case c.in.parsed && !bodiless && errors.Is(err, client.ErrConflict):
			bodiless = true // earlier versions left a parsed form out of the digest
			c.call.Request = (&incoming{r: c.in.r}).request(c.rule.accountOf(c.in.r), nil)
		default:
			if blamesCredentials(err) { // a probe may release the key, and the next claim must have the caller's own hash
				c.call.CredentialHash = own
			}
			return out, err
		}
	}
	return out, err
}

// blamesCredentials reports whether err refuses a redrive, or the replay of an imported
// outcome, because the record has other credentials.
func blamesCredentials(err error) bool {
	p, ok := errors.AsType[*idem.Error](err)
	return ok && (p.Code == idem.CodeUncertain || p.Code == idem.CodeDuplicate) && strings.Contains(p.Detail, "credentials")
}
