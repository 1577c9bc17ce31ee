package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/onced/onced/gateway/internal/payload"
	"github.com/onced/onced/idem"
	"github.com/onced/onced/internal/webhook"
)

// Webhook makes a rule the endpoint of a sender of webhooks (docs/gateway/webhooks.md). The
// signature is checked before the claim, and the event's id is the key unless Rule.Keys
// is set. Deliveries with one key are the same request. The sender gets a 2xx only for an
// event that was handled, or that a person has settled.
type Webhook struct {
	// Preset is stripe-webhook, github-webhook, shopify-webhook, slack-webhook or
	// standard-webhook. For another sender it is webhook: then each delivery must have one event
	// with an id of its own, the service must check the signature and refuse a bad one with 401,
	// and deliveries are compared by their bodies.
	Preset string
	// Secrets are the endpoint's signing secrets, as the sender shows them. One must match.
	Secrets []string
}

// isUnverifiedWebhook reports whether the rule receives webhooks whose signatures only the service checks.
func (r *Rule) isUnverifiedWebhook() bool {
	return r.webhookVerifier != nil && r.webhookVerifier.Unverified
}

// validateAndInitWebhook checks the webhook of a rule, and fills in the defaults of its preset.
func (r *Rule) validateAndInitWebhook() (err error) {
	if r.Webhook == nil {
		return nil
	}

	isMalformed := func(name string) bool { return name == "" || strings.ContainsAny(name, "?&=") }
	if i := slices.IndexFunc(r.IgnoreQuery, isMalformed); i >= 0 {
		return fmt.Errorf("ignore-query: %q is not the name of a parameter, such as token", r.IgnoreQuery[i])
	}
	if r.webhookVerifier, err = webhook.NewVerifier(r.Webhook.Preset, r.Webhook.Secrets); err != nil {
		return err
	}
	if !r.guardsMethod(http.MethodPost) && (!r.isUnverifiedWebhook() || len(r.Methods) == 0) {
		return errors.New("methods: webhooks arrive by POST, which this route does not guard")
	}

	if r.Keys == nil {
		for _, id := range r.webhookVerifier.IDs {
			kind, name, _ := strings.Cut(id, ":")
			r.Keys = append(r.Keys, KeySource{kind, name})
		}
	}
	if r.usesFingerprintKey() {
		return errors.New("keys: a webhook is named by the id of its event, not by a fingerprint")
	}

	if r.OnDuplicate == Reject { // the sender would repeat a handled event for days
		r.OnDuplicate = Replay
	}
	r.KeyOptional = r.webhookVerifier.Handshakes || r.isUnverifiedWebhook() && r.KeyOptional
	r.MaxRequestBody = cmp.Or(r.MaxRequestBody, r.webhookVerifier.MaxBody)
	return nil
}

// checkWebhookRuleConflicts refuses endpoints whose deliveries would go by another rule, unverified,
// or would meet the same event's record from another endpoint.
func (g *Guard) checkWebhookRuleConflicts(set *ruleset) error {
	for i := range set.rules {
		r := &set.rules[i]
		if r.webhookVerifier == nil || r.Mode == Observe {
			continue
		}

		method := http.MethodPost
		if !r.guardsMethod(method) {
			method = r.Methods[0]
		}
		if other := set.matchRule(r.exampleRequest(method)); other != nil && other != r {
			remedy := `give it methods = ["*"], or list it later`
			if r.needsExtendedPlaceholderSyntax() {
				remedy = "narrow its path or methods"
			}
			return &RuleError{i, fmt.Errorf(
				"route %s would take the deliveries for %s, and not check their signatures: %s",
				other.Path, r.Path, remedy)}
		}

		name := cmp.Or(r.Namespace, g.client.Namespace())
		for j := range set.rules {
			switch other := &set.rules[j]; {
			case i == j, other.Mode == Observe, len(other.Methods) == 0, cmp.Or(other.Namespace, g.client.Namespace()) != name:
			case other.webhookVerifier != nil && other.webhookVerifier.Sender == r.webhookVerifier.Sender &&
				!r.isUnverifiedWebhook():
				return &RuleError{j, fmt.Errorf("namespace: route %s has %s too, "+
					"so only one of them would handle an event that both get: give each its own", r.Name, name)}
			default: // a route that has moved to a preset must be able to keep its records
				g.warnOnce(r, "a webhook shares its namespace, so the keys of another route can block its events: give a new endpoint its own",
					"namespace", name, "other", other.Name)
			}
		}
	}
	return nil
}

// checkWebhookRetention returns a *PolicyError if a namespace could forget an event that the rule's
// sender may still deliver.
func (r *Rule) checkWebhookRetention(namespace string, p *namespacePolicy) error {
	if r.webhookVerifier == nil || p.keepsForever {
		return nil
	}
	var problems []string
	fix := "onced ns set " + namespace + " --keep-forever"
	if p.reruns {
		problems, fix = append(problems, "lets expired keys run again"), fix+" --on-expired reject"
	}
	if kept := cmp.Or(r.TTL, p.ttl) + p.retention; kept < r.webhookVerifier.Memory {
		problems = append(problems, "forgets a key after "+idem.FormatDuration(kept)+" (ttl + retention)")
	}
	if problems == nil {
		return nil
	}
	if p.takesOver { // it contradicts --keep-forever
		fix += " --on-lease-expiry uncertain"
	}
	return &PolicyError{
		namespace,
		strings.Join(problems, " and ") + ", so a late copy of a " + r.webhookVerifier.Preset + " would run twice",
		fix,
	}
}

// verifyWebhookSignature refuses a delivery that the rule's sender has not signed.
func (g *Guard) verifyWebhookSignature(in *payload.Request, r *Rule) *idem.Error {
	if err := r.webhookVerifier.Verify(in.HTTP.Header, in.Body, time.Now()); err != nil {
		g.warnOnce(r, "a webhook is not verified: "+err.Error())
		return &idem.Error{Code: CodeSignatureInvalid, Detail: err.Error()}
	}
	// Text that was cut within a character must not cost the event: no retry would fix it.
	if r.Keys[0].Kind == FromBody || r.Keys[0].Kind == FromJoin {
		in.AcceptInvalidUTF8()
	}
	return nil
}

// isWebhookSSLCheck reports whether a sender only tests its connection with this request.
func (r *Rule) isWebhookSSLCheck(in *payload.Request) bool {
	return r.webhookVerifier != nil && r.webhookVerifier.ChecksCertificate(in.HTTP.Header, in.Body)
}
